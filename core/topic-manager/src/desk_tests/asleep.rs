//! What is told of a topic while it sleeps, when it wakes, and when it is gone.

use super::*;
use bytes::Bytes;
use hulse_events::{Publish, SavedCursor};
use hulse_model::Position;

/// Whether it is awake, messages in, and the names and backlogs of its subscriptions.
type Told = (bool, u64, Vec<(String, u64)>);

/// A desk and what its one topic, `a`, has on disk.
struct House {
    desk: Desk,
    entries: i64,
    cursors: Vec<SavedCursor>,
}

impl House {
    /// Somebody publishes three messages for a subscription and goes; then nobody comes for two minutes.
    fn deserted() -> House {
        let mut house = House {
            desk: desk(),
            entries: 0,
            cursors: Vec::new(),
        };
        let mut add = add_producer("a");
        if let DeskInput::LetterCame(to) = &mut add
            && let TopicLetter::AddProducer(add) = &mut to.letter
        {
            add.initial_subscription = Some("s".to_owned());
        }
        house.tell(0, add);
        for sequence_id in 0..3 {
            let publish = Publish {
                producer_id: 1,
                sequence_id,
                highest_sequence_id: None,
                messages: 1,
                entry: Bytes::from_static(b"entry"),
                deliver_at_ms: None,
            };
            house.tell(1, letter("a", TopicLetter::Publish(publish)));
        }
        house.tell(2, letter("a", TopicLetter::SessionGone));
        house.tell(120_000, DeskInput::TimeCame);
        assert!(house.desk.is_idle(), "it sleeps");
        house
    }

    /// The desk is told something, and its log does what it is asked for.
    fn tell(&mut self, at: u64, input: DeskInput) {
        let mut inputs = vec![input];
        while !inputs.is_empty() {
            let said = tell_all(&mut self.desk, at, std::mem::take(&mut inputs));
            for effect in said {
                if let DeskEffect::Log { topic, request } = effect
                    && let Some(reply) = self.answer(request)
                {
                    inputs.push(DeskInput::LogAnswered { topic, reply });
                }
            }
        }
    }

    fn answer(&mut self, request: LogRequest) -> Option<LogReply> {
        Some(match request {
            LogRequest::Open { .. } => LogReply::Opened {
                extent: (self.entries > 0)
                    .then_some((1, self.entries - 1))
                    .into_iter()
                    .collect(),
                bytes: vec![(1, 5 * self.entries.unsigned_abs())],
                messages: vec![],
                delayed: vec![],
                sealed: Vec::new(),
                cursors: self.cursors.clone(),
                buckets: vec![],
                properties: vec![],
                terminated: None,
            },
            LogRequest::Append { ticket, .. } => {
                self.entries += 1;
                let position = Position::new(1, self.entries - 1);
                LogReply::Stored { ticket, position }
            }
            LogRequest::CreateCursor {
                ticket,
                name,
                snapshot,
            } => {
                self.cursors.push(SavedCursor {
                    name: name.clone(),
                    snapshot,
                    deltas: vec![],
                    lost: None,
                });
                saved(ticket, name)
            }
            // Nobody acknowledges anything here: the first record says it all.
            LogRequest::SaveCursor { ticket, name, .. } => saved(ticket, name),
            LogRequest::Close => LogReply::Closed { due: None },
            LogRequest::Delete => LogReply::Deleted { result: Ok(()) },
            _ => return None,
        })
    }

    /// What is told of `a`, if anything is.
    fn told(&self) -> Option<Told> {
        let figures = self.desk.figures(Now::default(), None).next()?;
        assert_eq!(figures.topic, name("a"));
        let subscriptions = figures.stats.subscriptions.into_iter();
        let backlogs = subscriptions.map(|one| (one.name, one.backlog_entries));
        let backlogs = backlogs.collect();
        Some((figures.is_awake, figures.stats.messages_in, backlogs))
    }
}

fn saved(ticket: u64, name: String) -> LogReply {
    let result = Ok(());
    LogReply::CursorSaved {
        ticket,
        name,
        result,
    }
}

#[test]
fn a_backlog_is_told_of_while_its_topic_sleeps_and_counts_go_on_when_it_wakes() {
    let mut house = House::deserted();
    let backlog = vec![("s".to_owned(), 3)];
    assert_eq!(house.told(), Some((false, 3, backlog.clone())));
    let visit = TopicLetter::Prepare {
        request_id: 1,
        may_create: false,
    };
    // Not yet open, then open, then asleep once more.
    tell_all(&mut house.desk, 130_000, vec![letter("a", visit.clone())]);
    assert_eq!(house.told(), Some((true, 3, backlog.clone())));
    let mut house = House::deserted();
    house.tell(130_000, letter("a", visit));
    assert_eq!(house.told(), Some((true, 3, backlog.clone())));
    house.tell(300_000, DeskInput::TimeCame);
    assert_eq!(house.told(), Some((false, 3, backlog)));
}

#[test]
fn what_a_topic_stores_is_told_of_before_in_and_after_its_sleep() {
    let mut house = House::deserted();
    let stored = |house: &House| {
        let figures = house.desk.figures(Now::default(), None).next().unwrap();
        (figures.is_awake, figures.stats.bytes_stored)
    };
    assert_eq!(stored(&house), (false, 15));
    let visit = TopicLetter::Prepare {
        request_id: 1,
        may_create: false,
    };
    let asked = tell_all(&mut house.desk, 130_000, vec![letter("a", visit)]);
    assert_eq!(stored(&house), (true, 15), "not yet open");
    for effect in asked {
        if let DeskEffect::Log { topic, request } = effect
            && let Some(reply) = house.answer(request)
        {
            house.tell(130_000, DeskInput::LogAnswered { topic, reply });
        }
    }
    assert_eq!(stored(&house), (true, 15), "open");
}

#[test]
fn what_a_topic_stores_is_told_of_where_nothing_else_is() {
    let mut house = House {
        desk: desk(),
        entries: 3,
        cursors: Vec::new(),
    };
    let visit = TopicLetter::Prepare {
        request_id: 1,
        may_create: false,
    };
    house.tell(0, letter("a", visit));
    house.tell(120_000, DeskInput::TimeCame);
    assert!(house.desk.is_idle(), "it sleeps");
    let figures = house.desk.figures(Now::default(), None).next();
    assert_eq!(figures.map(|one| one.stats.bytes_stored), Some(15));
}

#[test]
fn nothing_is_told_of_a_topic_that_was_deleted_in_its_sleep() {
    let mut house = House::deserted();
    let delete = TopicLetter::DeleteTopic {
        request_id: 1,
        force: false,
    };
    house.tell(130_000, letter("a", delete));
    assert_eq!((house.told(), house.desk.is_idle()), (None, true));
}

/// A hundred thousand of them may sleep.
#[test]
fn what_is_kept_of_a_sleeping_topic_is_small() {
    let house = House::deserted();
    let bytes = house.desk.register.bytes_of(&name("a"));
    assert!((1..=80).contains(&bytes), "{bytes} bytes");
}

#[test]
fn figures_go_on_after_any_name() {
    let mut desk = desk();
    for topic in ["c", "a", "b"] {
        tell_all(&mut desk, 0, vec![add_producer(topic), opened(topic)]);
    }
    let after = |last: Option<&str>| {
        let last = last.map(name);
        let figures = desk.figures(Now::default(), last.as_ref());
        let names = figures.map(|one| one.topic.local().to_owned());
        names.collect::<Vec<String>>()
    };
    assert_eq!(after(None), ["a", "b", "c"]);
    assert_eq!(after(Some("a")), ["b", "c"]);
    assert_eq!(after(Some("aa")), ["b", "c"], "it has gone meanwhile");
    assert!(after(Some("c")).is_empty());
}
