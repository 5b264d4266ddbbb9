use crate::alarm::Alarm;
use crate::hierarchy::Hierarchy;
use crate::recording::{self, Recorder, RecordingError};
use crate::{Desk, DeskEffect, DeskInput};
use hulse_events::{
    AddProducer, BacklogQuota, LogReply, LogRequest, Policies, SessionLetter, ToTopic, TopicLetter,
};
use hulse_model::{Moment, Now, SessionId, TopicName};
use hulse_topic::{NameSource, TopicSettings};
use std::sync::Arc;

mod asleep;

fn desk() -> Desk {
    Desk::new(
        Arc::new(TopicSettings::default()),
        Arc::new(NameSource::new("test-1", 0, 1)),
    )
}

fn name(text: &str) -> TopicName {
    TopicName::parse(text).unwrap()
}

fn letter(topic: &str, letter: TopicLetter) -> DeskInput {
    DeskInput::LetterCame(ToTopic {
        topic: name(topic),
        session: SessionId(1),
        letter,
    })
}

fn add_producer(topic: &str) -> DeskInput {
    let add = AddProducer {
        request_id: 7,
        ..AddProducer::plain(1)
    };
    letter(topic, TopicLetter::AddProducer(Box::new(add)))
}

fn opened(topic: &str) -> DeskInput {
    let reply = LogReply::Opened {
        extent: vec![],
        bytes: vec![],
        messages: vec![],
        delayed: vec![],
        sealed: Vec::new(),
        cursors: vec![],
        buckets: vec![],
        properties: vec![],
        terminated: None,
    };
    DeskInput::LogAnswered {
        topic: name(topic),
        reply,
    }
}

#[test]
fn a_letter_wakes_its_topic_and_a_farewell_wakes_nobody() {
    let mut desk = desk();
    let mut effects = Vec::new();
    desk.handle(
        Now::at_millis(0),
        letter("a", TopicLetter::SessionGone),
        &mut effects,
    );
    assert!(desk.is_idle() && effects.is_empty());
    desk.handle(Now::at_millis(0), add_producer("a"), &mut effects);
    assert_eq!(
        effects,
        [DeskEffect::Log {
            topic: name("a"),
            request: LogRequest::Open { create: true }
        }]
    );
    effects.clear();
    desk.handle(Now::at_millis(1), opened("a"), &mut effects);
    assert!(
        effects.iter().any(|effect| matches!(effect, DeskEffect::Letter(to)
            if matches!(&to.letter, SessionLetter::ProducerReady { name, .. } if name == "test-1-0"))),
        "{effects:?}"
    );
}

#[test]
fn the_same_inputs_give_the_same_effects() {
    let inputs = vec![
        (Now::at_millis(1), add_producer("a")),
        (Now::at_millis(2), add_producer("b")),
        (Now::at_millis(3), opened("b")),
        (Now::at_millis(4), opened("a")),
        (Now::at_millis(5), letter("a", TopicLetter::SessionGone)),
        (Now::at_millis(90_000), DeskInput::TimeCame),
        (Now::at_millis(90_001), DeskInput::ShutdownBegan),
    ];
    let mut recorder = Recorder::default();
    let mut first = desk();
    let mut said = Vec::new();
    for (now, input) in inputs.clone() {
        recorder.record(now, &input).unwrap();
        first.handle(now, input, &mut said);
    }
    let bytes = recorder.take();
    let read_back = recording::read(&bytes).unwrap();
    assert_eq!(read_back, inputs);
    assert_eq!(recording::replay(&mut desk(), read_back), said);
    assert!(!said.is_empty());
}

#[test]
fn bytes_that_are_no_recording_are_refused_by_name() {
    assert_eq!(recording::read(b"nonsense"), Err(RecordingError::Magic));
    assert_eq!(
        recording::read(b"HDR1\x05\0\0\0ab"),
        Err(RecordingError::CutOff(4))
    );
    assert!(matches!(
        recording::read(b"HDR1\x02\0\0\0\xff\xff"),
        Err(RecordingError::Damaged(4, _))
    ));
}

#[test]
fn at_shutdown_newcomers_get_an_answer_and_sleeping_topics_stay_asleep() {
    let mut desk = desk();
    let mut effects = Vec::new();
    desk.handle(Now::at_millis(0), DeskInput::ShutdownBegan, &mut effects);
    desk.handle(Now::at_millis(0), add_producer("a"), &mut effects);
    assert!(matches!(&effects[..], [DeskEffect::Letter(to)]
        if matches!(to.letter, SessionLetter::ProducerRefused { request_id: 7, .. })));
    assert!(desk.is_idle());
}

#[test]
fn an_alarm_keeps_the_last_wish_and_rings_in_order() {
    let mut alarm = Alarm::default();
    let (a, b) = (name("a"), name("b"));
    alarm.set(&a, Moment(10));
    alarm.set(&a, Moment(50));
    alarm.set(&b, Moment(40));
    alarm.set(&b, Moment(20));
    assert_eq!(alarm.next(), Some(Moment(20)));
    assert_eq!(alarm.take_due(Moment(49), 9), std::slice::from_ref(&b));
    assert_eq!(alarm.take_due(Moment(50), 9), std::slice::from_ref(&a));
    assert_eq!(alarm.next(), None);
    alarm.set(&a, Moment(1));
    alarm.forget(&a);
    assert!(alarm.take_due(Moment(99), 9).is_empty());
}

#[test]
fn of_a_crowd_that_wakes_at_once_some_are_served_and_the_others_next() {
    let mut desk = desk();
    let mut said = Vec::new();
    for number in 0..200 {
        let topic = format!("t{number}");
        desk.handle(Now::at_millis(0), add_producer(&topic), &mut said);
        desk.handle(Now::at_millis(0), opened(&topic), &mut said);
        let gone = letter(&topic, TopicLetter::SessionGone);
        desk.handle(Now::at_millis(0), gone, &mut said);
    }
    let later = Now::at_millis(200_000);
    let mut turns = Vec::new();
    while desk.wake_at().is_some_and(|moment| moment <= later.moment) {
        said.clear();
        desk.handle(later, DeskInput::TimeCame, &mut said);
        turns.push(said.len());
    }
    assert_eq!(turns, [[16; 12].as_slice(), &[8]].concat());
}

#[test]
fn a_topics_own_policies_go_before_its_namespaces_and_hold_for_its_partitions() {
    let settings = TopicSettings {
        consumers_max: 9,
        ..TopicSettings::default()
    };
    let mut hierarchy = Hierarchy::new(Arc::new(settings));
    let of = |producers_max| Policies {
        producers_max: Some(producers_max),
        ..Policies::default()
    };
    let most = |hierarchy: &Hierarchy, topic: &str| {
        let settings = hierarchy.of(&name(topic));
        (settings.producers_max, settings.consumers_max)
    };
    hierarchy.set_topic(name("a").to_string(), of(1));
    assert_eq!(most(&hierarchy, "a"), (1, 9));
    hierarchy.set_namespace("public/default".to_owned(), &of(2));
    assert_eq!(most(&hierarchy, "a"), (1, 9));
    assert_eq!(most(&hierarchy, "a-partition-3"), (1, 9));
    assert_eq!(most(&hierarchy, "b"), (2, 9));
    assert_eq!(most(&hierarchy, "public/other/a"), (0, 9));
    hierarchy.set_topic(name("a").to_string(), Policies::default());
    assert_eq!(most(&hierarchy, "a"), (2, 9));
}

#[test]
fn topics_that_are_awake_hear_of_their_own_policies() {
    let mut desk = desk();
    let mut effects = Vec::new();
    let now = Now::at_millis(0);
    for topic in ["a", "b"] {
        desk.handle(now, add_producer(topic), &mut effects);
        desk.handle(now, opened(topic), &mut effects);
    }
    let quota = BacklogQuota {
        limit: Some(5),
        ..BacklogQuota::UNLIMITED
    };
    let policies = Policies {
        backlog_bytes: Some(quota),
        ..Policies::default()
    };
    let news = DeskInput::TopicPoliciesChanged {
        topic: name("a").to_string(),
        policies: Box::new(policies),
    };
    desk.handle(now, news, &mut effects);
    let limit = |topic| {
        desk.topic(&name(topic))
            .unwrap()
            .stats()
            .backlog
            .bytes_limit
    };
    assert_eq!((limit("a"), limit("b")), (Some(5), None));
}

/// How long after its last visitor left a topic closes its log, with so many others awake.
fn patience(others: u32) -> u64 {
    let settings = TopicSettings {
        crowd: 3,
        ..TopicSettings::default()
    };
    let names = Arc::new(NameSource::new("test-1", 0, 1));
    let mut desk = Desk::new(Arc::new(settings), names);
    let mut said = Vec::new();
    let mut all: Vec<String> = (0..others)
        .map(|number| format!("other-{number}"))
        .collect();
    all.push("a".to_owned());
    for topic in &all {
        desk.handle(Now::at_millis(0), add_producer(topic), &mut said);
        desk.handle(Now::at_millis(0), opened(topic), &mut said);
    }
    let gone = letter("a", TopicLetter::SessionGone);
    desk.handle(Now::at_millis(0), gone, &mut said);
    let at = desk.wake_at().unwrap();
    desk.handle(
        Now {
            moment: at,
            ..Now::at_millis(0)
        },
        DeskInput::TimeCame,
        &mut said,
    );
    let closes = DeskEffect::Log {
        topic: name("a"),
        request: LogRequest::Close,
    };
    assert!(said.contains(&closes), "{said:?}");
    at.since(Moment::default()).as_millis() as u64
}

#[test]
fn in_a_crowd_topics_sleep_soon() {
    assert_eq!((patience(2), patience(3)), (60_000, 1000));
}

fn tell_all(desk: &mut Desk, at: u64, inputs: Vec<DeskInput>) -> Vec<DeskEffect> {
    let mut said = Vec::new();
    for input in inputs {
        desk.handle(Now::at_millis(at), input, &mut said);
    }
    said
}

fn is_open(effect: &&DeskEffect) -> bool {
    let request = LogRequest::Open { create: false };
    matches!(effect, DeskEffect::Log { request: said, .. } if *said == request)
}

#[test]
fn a_crowd_of_sleepers_is_looked_after_a_few_at_a_time() {
    let mut desk = desk();
    let found = (0..40).map(|number| DeskInput::LogFound {
        topic: name(&format!("t{number}")),
    });
    tell_all(&mut desk, 0, found.collect());
    // Who has come by himself need not be woken.
    let visit = letter(
        "t7",
        TopicLetter::Prepare {
            request_id: 1,
            may_create: false,
        },
    );
    tell_all(&mut desk, 0, vec![visit]);
    let mut woken = Vec::new();
    for at in [0, 1, 100, 200, 300] {
        let said = tell_all(&mut desk, at, vec![DeskInput::TimeCame]);
        woken.push(said.iter().filter(is_open).count());
    }
    assert_eq!(woken, [16, 0, 16, 7, 0]);
}

#[test]
fn a_log_that_was_closed_is_opened_when_it_is_due_and_at_once_when_the_disk_is_full() {
    for is_full in [false, true] {
        let mut desk = desk();
        let answered = |reply| DeskInput::LogAnswered {
            topic: name("a"),
            reply,
        };
        tell_all(
            &mut desk,
            0,
            vec![
                add_producer("a"),
                opened("a"),
                letter("a", TopicLetter::SessionGone),
            ],
        );
        tell_all(&mut desk, 60_000, vec![DeskInput::TimeCame]);
        let due = Some(Now::at_millis(900_000).moment);
        tell_all(&mut desk, 60_001, vec![answered(LogReply::Closed { due })]);
        assert!(desk.is_idle());
        assert_eq!(desk.wake_at(), due);
        tell_all(&mut desk, 70_000, vec![DeskInput::DiskChanged { is_full }]);
        let said = tell_all(&mut desk, 70_000, vec![DeskInput::TimeCame]);
        assert_eq!(said.iter().any(|effect| is_open(&effect)), is_full);
        let said = tell_all(&mut desk, 900_000, vec![DeskInput::TimeCame]);
        assert_eq!(said.iter().any(|effect| is_open(&effect)), !is_full);
    }
}

/// They may keep less from now on.
#[test]
fn who_sleeps_is_woken_for_other_policies_of_its_own_namespace() {
    for (namespace, is_woken) in [("public/default", true), ("public/other", false)] {
        let mut desk = desk();
        desk.sleepers
            .set(&name("a"), Now::at_millis(900_000).moment);
        let changed = DeskInput::PoliciesChanged {
            namespace: namespace.to_owned(),
            policies: Box::default(),
        };
        let said = tell_all(&mut desk, 1, vec![changed, DeskInput::TimeCame]);
        assert_eq!(said.iter().any(|effect| is_open(&effect)), is_woken);
    }
}

/// While all consumers of the broker together hold too many messages, topics wake as at other times.
#[test]
fn a_topic_that_wakes_while_consumers_hold_too_many_is_not_sent_back_to_sleep() {
    let mut desk = desk();
    let share = DeskInput::UnackedLimited { share: Some(16) };
    tell_all(&mut desk, 0, vec![share, add_producer("a")]);
    let said = tell_all(&mut desk, 1, vec![opened("a")]);
    assert!(
        said.iter().any(|effect| matches!(
            effect,
            DeskEffect::Letter(to) if matches!(to.letter, SessionLetter::ProducerReady { .. })
        )),
        "{said:?}"
    );
}

#[test]
fn topics_that_nobody_subscribes_to_make_room_when_it_is_wanted() {
    let mut desk = desk();
    tell_all(&mut desk, 0, vec![add_producer("a"), opened("a")]);
    let said = tell_all(&mut desk, 1, vec![DeskInput::RoomWanted]);
    let makes_room = |effect: &DeskEffect| {
        matches!(
            effect,
            DeskEffect::Log {
                request: LogRequest::TrimNow { .. },
                ..
            }
        )
    };
    assert!(said.iter().any(makes_room), "{said:?}");
}
