//! Topic statistics across unloading, reloading and deletion.

use super::*;
use bytes::Bytes;
use hulse_events::{LogContents, Publish, SavedCursor};
use hulse_model::Position;

/// Whether the topic is loaded, messages in, and each subscription's name and backlog.
type Summary = (bool, u64, Vec<(String, u64)>);

/// A topic manager and the stored state of its only topic, `a`.
struct Fixture {
    manager: TopicManager,
    entries: i64,
    cursors: Vec<SavedCursor>,
}

impl Fixture {
    /// Publishes three messages for one subscription, disconnects and waits two minutes.
    fn with_unloaded_topic() -> Fixture {
        let mut fixture = Fixture {
            manager: manager(),
            entries: 0,
            cursors: Vec::new(),
        };
        let mut add = add_producer("a");
        if let ManagerInput::Command(to) = &mut add
            && let TopicCommand::AddProducer(add) = &mut to.command
        {
            add.initial_subscription = Some("s".to_owned());
        }
        fixture.handle(0, add);
        for sequence_id in 0..3 {
            let publish = Publish {
                is_chunk: false,
                producer_id: 1,
                sequence_id,
                highest_sequence_id: None,
                messages: 1,
                entry: Bytes::from_static(b"entry"),
                transaction: None,
                deliver_at_ms: None,
            };
            fixture.handle(1, command("a", TopicCommand::Publish(publish)));
        }
        fixture.handle(2, command("a", TopicCommand::SessionClosed));
        fixture.handle(120_000, ManagerInput::Timeout);
        assert!(fixture.manager.is_idle(), "the topic is unloaded");
        fixture
    }

    /// Handles an input and replies to all resulting log requests.
    fn handle(&mut self, at: u64, input: ManagerInput) {
        let mut inputs = vec![input];
        while !inputs.is_empty() {
            let effects = handle_all(&mut self.manager, at, std::mem::take(&mut inputs));
            for effect in effects {
                if let ManagerEffect::Log { topic, request } = effect
                    && let Some(reply) = self.reply_to(request)
                {
                    inputs.push(ManagerInput::LogReply { topic, reply });
                }
            }
        }
    }

    fn reply_to(&mut self, request: LogRequest) -> Option<LogReply> {
        Some(match request {
            LogRequest::Open { .. } | LogRequest::OpenToDelete => {
                LogReply::Opened(Box::new(LogContents {
                    entry_ranges: (self.entries > 0)
                        .then_some((1, self.entries - 1))
                        .into_iter()
                        .collect(),
                    bytes: vec![(1, 5 * self.entries.unsigned_abs())],
                    messages: vec![],
                    delayed: vec![],
                    sealed: Vec::new(),
                    history: Box::default(),
                    cursors: self.cursors.clone(),
                    buckets: vec![],
                    compacted: None,
                    properties: vec![],
                    terminated: None,
                }))
            }
            LogRequest::Append { op_id, .. } => {
                self.entries += 1;
                let position = Position::new(1, self.entries - 1);
                LogReply::Stored { op_id, position }
            }
            LogRequest::CreateCursor {
                op_id,
                name,
                snapshot,
            } => {
                self.cursors.push(SavedCursor {
                    name: name.clone(),
                    snapshot,
                    deltas: vec![],
                    lost: None,
                });
                saved(op_id, name)
            }
            // Nothing is acknowledged in these tests, so the first record stays current.
            LogRequest::SaveCursor { op_id, name, .. } => saved(op_id, name),
            LogRequest::Close => LogReply::Closed { due: None },
            LogRequest::Delete => LogReply::Deleted { result: Ok(()) },
            _ => return None,
        })
    }

    /// The reported statistics of `a`, if any.
    fn summary(&self) -> Option<Summary> {
        let entry = self.manager.stats(Now::default(), None).next()?;
        assert_eq!(entry.topic, name("a"));
        let subscriptions = entry.stats.subscriptions.into_iter();
        let backlogs = subscriptions.map(|one| (one.name, one.backlog_entries));
        let backlogs = backlogs.collect();
        Some((entry.is_loaded, entry.stats.messages_in, backlogs))
    }
}

fn saved(op_id: u64, name: String) -> LogReply {
    let result = Ok(());
    LogReply::CursorSaved {
        op_id,
        name,
        result,
    }
}

#[test]
fn backlog_and_counters_survive_unload_and_reload() {
    let mut fixture = Fixture::with_unloaded_topic();
    let backlog = vec![("s".to_owned(), 3)];
    assert_eq!(fixture.summary(), Some((false, 3, backlog.clone())));
    let prepare = TopicCommand::Prepare {
        request_id: 1,
        may_create: false,
    };
    // Opening, then open, then unloaded again.
    handle_all(
        &mut fixture.manager,
        130_000,
        vec![command("a", prepare.clone())],
    );
    assert_eq!(fixture.summary(), Some((true, 3, backlog.clone())));
    let mut fixture = Fixture::with_unloaded_topic();
    fixture.handle(130_000, command("a", prepare));
    assert_eq!(fixture.summary(), Some((true, 3, backlog.clone())));
    fixture.handle(300_000, ManagerInput::Timeout);
    assert_eq!(fixture.summary(), Some((false, 3, backlog)));
}

#[test]
fn storage_size_survives_unload_and_reload() {
    let mut fixture = Fixture::with_unloaded_topic();
    let stored = |fixture: &Fixture| {
        let entry = fixture.manager.stats(Now::default(), None).next().unwrap();
        (entry.is_loaded, entry.stats.bytes_stored)
    };
    assert_eq!(stored(&fixture), (false, 15));
    let prepare = TopicCommand::Prepare {
        request_id: 1,
        may_create: false,
    };
    let effects = handle_all(&mut fixture.manager, 130_000, vec![command("a", prepare)]);
    assert_eq!(stored(&fixture), (true, 15), "not yet open");
    for effect in effects {
        if let ManagerEffect::Log { topic, request } = effect
            && let Some(reply) = fixture.reply_to(request)
        {
            fixture.handle(130_000, ManagerInput::LogReply { topic, reply });
        }
    }
    assert_eq!(stored(&fixture), (true, 15), "open");
}

#[test]
fn storage_size_is_retained_without_other_stats() {
    let mut fixture = Fixture {
        manager: manager(),
        entries: 3,
        cursors: Vec::new(),
    };
    let prepare = TopicCommand::Prepare {
        request_id: 1,
        may_create: false,
    };
    fixture.handle(0, command("a", prepare));
    fixture.handle(120_000, ManagerInput::Timeout);
    assert!(fixture.manager.is_idle(), "the topic is unloaded");
    let entry = fixture.manager.stats(Now::default(), None).next();
    assert_eq!(entry.map(|one| one.stats.bytes_stored), Some(15));
}

#[test]
fn deleting_unloaded_topic_removes_its_stats() {
    let mut fixture = Fixture::with_unloaded_topic();
    let delete = TopicCommand::DeleteTopic {
        request_id: 1,
        force: false,
    };
    fixture.handle(130_000, command("a", delete));
    assert_eq!((fixture.summary(), fixture.manager.is_idle()), (None, true));
}

/// There can be 100,000 unloaded topics.
#[test]
fn unloaded_stats_are_small() {
    let fixture = Fixture::with_unloaded_topic();
    let bytes = fixture.manager.registry.get(&name("a")).unwrap().len();
    assert!((1..=80).contains(&bytes), "{bytes} bytes");
}

#[test]
fn stats_resume_after_any_name() {
    let mut manager = manager();
    for topic in ["c", "a", "b"] {
        handle_all(&mut manager, 0, vec![add_producer(topic), opened(topic)]);
    }
    let after = |last: Option<&str>| {
        let last = last.map(name);
        let entry = manager.stats(Now::default(), last.as_ref());
        let names = entry.map(|one| one.topic.local().to_owned());
        names.collect::<Vec<String>>()
    };
    assert_eq!(after(None), ["a", "b", "c"]);
    assert_eq!(after(Some("a")), ["b", "c"]);
    assert_eq!(
        after(Some("aa")),
        ["b", "c"],
        "the last topic no longer exists"
    );
    assert!(after(Some("c")).is_empty());
}
