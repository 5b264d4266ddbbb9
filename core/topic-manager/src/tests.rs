use crate::policy_hierarchy::PolicyHierarchy;
use crate::timers::TimerMap;
use crate::{ManagerEffect, ManagerInput, TopicManager};
use hulse_events::{
    AddProducer, BacklogQuota, LogContents, LogReply, LogRequest, Policies, SessionEvent, ToTopic,
    TopicCommand,
};
use hulse_model::{Instant, Now, SessionId, TopicName};
use hulse_topic::{ProducerNameGenerator, TopicSettings};
use std::sync::Arc;

mod unloaded_stats;

fn manager() -> TopicManager {
    TopicManager::new(
        Arc::new(TopicSettings::default()),
        Arc::new(ProducerNameGenerator::new("test-1", 0, 1)),
    )
}

fn name(text: &str) -> TopicName {
    TopicName::parse(text).unwrap()
}

fn command(topic: &str, command: TopicCommand) -> ManagerInput {
    ManagerInput::Command(ToTopic {
        topic: name(topic),
        session: SessionId(1),
        command,
    })
}

fn add_producer(topic: &str) -> ManagerInput {
    let add = AddProducer {
        request_id: 7,
        ..AddProducer::with_defaults(1)
    };
    command(topic, TopicCommand::AddProducer(Box::new(add)))
}

fn opened(topic: &str) -> ManagerInput {
    let reply = LogReply::Opened(Box::new(LogContents {
        entry_ranges: vec![],
        bytes: vec![],
        messages: vec![],
        delayed: vec![],
        sealed: Vec::new(),
        history: Box::default(),
        cursors: vec![],
        buckets: vec![],
        compacted: None,
        properties: vec![],
        terminated: None,
    }));
    ManagerInput::LogReply {
        topic: name(topic),
        reply,
    }
}

#[test]
fn command_loads_topic_but_disconnect_does_not() {
    let mut manager = manager();
    let mut effects = Vec::new();
    manager.handle(
        Now::at_millis(0),
        command("a", TopicCommand::SessionClosed),
        &mut effects,
    );
    assert!(manager.is_idle() && effects.is_empty());
    manager.handle(Now::at_millis(0), add_producer("a"), &mut effects);
    assert_eq!(
        effects,
        [ManagerEffect::Log {
            topic: name("a"),
            request: LogRequest::Open { create: true }
        }]
    );
    effects.clear();
    manager.handle(Now::at_millis(1), opened("a"), &mut effects);
    assert!(
        effects.iter().any(|effect| matches!(effect, ManagerEffect::Event(to)
            if matches!(&to.event, SessionEvent::ProducerReady { name, .. } if name == "test-1-0"))),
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
        (Now::at_millis(5), command("a", TopicCommand::SessionClosed)),
        (Now::at_millis(90_000), ManagerInput::Timeout),
        (Now::at_millis(90_001), ManagerInput::Shutdown),
    ];
    let run = || {
        let (mut manager, mut effects) = (manager(), Vec::new());
        for (now, input) in inputs.clone() {
            manager.handle(now, input, &mut effects);
        }
        effects
    };
    let effects = run();
    assert_eq!(run(), effects);
    assert!(!effects.is_empty());
}

#[test]
fn shutdown_rejects_new_clients_without_loading_topics() {
    let mut manager = manager();
    let mut effects = Vec::new();
    manager.handle(Now::at_millis(0), ManagerInput::Shutdown, &mut effects);
    manager.handle(Now::at_millis(0), add_producer("a"), &mut effects);
    assert!(matches!(&effects[..], [ManagerEffect::Event(to)]
        if matches!(to.event, SessionEvent::ProducerRejected { request_id: 7, .. })));
    assert!(manager.is_idle());
}

#[test]
fn timers_keep_last_deadline_and_fire_in_order() {
    let mut timers = TimerMap::default();
    let (a, b) = (name("a"), name("b"));
    timers.set(&a, Instant(10));
    timers.set(&a, Instant(50));
    timers.set(&b, Instant(40));
    timers.set(&b, Instant(20));
    assert_eq!(timers.next_deadline(), Some(Instant(20)));
    assert_eq!(timers.take_due(Instant(49), 9), std::slice::from_ref(&b));
    assert_eq!(timers.take_due(Instant(50), 9), std::slice::from_ref(&a));
    assert_eq!(timers.next_deadline(), None);
    timers.set(&a, Instant(1));
    timers.cancel(&a);
    assert!(timers.take_due(Instant(99), 9).is_empty());
}

#[test]
fn simultaneous_timeouts_are_handled_in_batches() {
    let mut manager = manager();
    let mut effects = Vec::new();
    for number in 0..200 {
        let topic = format!("t{number}");
        manager.handle(Now::at_millis(0), add_producer(&topic), &mut effects);
        manager.handle(Now::at_millis(0), opened(&topic), &mut effects);
        let gone = command(&topic, TopicCommand::SessionClosed);
        manager.handle(Now::at_millis(0), gone, &mut effects);
    }
    let later = Now::at_millis(200_000);
    let mut iterations = Vec::new();
    while manager
        .next_deadline()
        .is_some_and(|instant| instant <= later.instant)
    {
        effects.clear();
        manager.handle(later, ManagerInput::Timeout, &mut effects);
        iterations.push(effects.len());
    }
    assert_eq!(iterations, [[16; 12].as_slice(), &[8]].concat());
}

#[test]
fn topic_policies_override_namespace_and_apply_to_partitions() {
    let settings = TopicSettings {
        consumers_max: 9,
        ..TopicSettings::default()
    };
    let mut hierarchy = PolicyHierarchy::new(Arc::new(settings));
    let of = |producers_max| Policies {
        producers_max: Some(producers_max),
        ..Policies::default()
    };
    let max = |hierarchy: &PolicyHierarchy, topic: &str| {
        let settings = hierarchy.settings_for(&name(topic));
        (settings.producers_max, settings.consumers_max)
    };
    hierarchy.set_topic(name("a").to_string(), of(1));
    assert_eq!(max(&hierarchy, "a"), (1, 9));
    hierarchy.set_namespace("public/default".to_owned(), &of(2));
    assert_eq!(max(&hierarchy, "a"), (1, 9));
    assert_eq!(max(&hierarchy, "a-partition-3"), (1, 9));
    assert_eq!(max(&hierarchy, "b"), (2, 9));
    assert_eq!(max(&hierarchy, "public/other/a"), (0, 9));
    hierarchy.set_topic(name("a").to_string(), Policies::default());
    assert_eq!(max(&hierarchy, "a"), (2, 9));
}

#[test]
fn loaded_topics_receive_policy_updates() {
    let mut manager = manager();
    let mut effects = Vec::new();
    let now = Now::at_millis(0);
    for topic in ["a", "b"] {
        manager.handle(now, add_producer(topic), &mut effects);
        manager.handle(now, opened(topic), &mut effects);
    }
    let quota = BacklogQuota {
        limit: Some(5),
        ..BacklogQuota::UNLIMITED
    };
    let policies = Policies {
        backlog_bytes: Some(quota),
        ..Policies::default()
    };
    let update = ManagerInput::TopicPoliciesChanged {
        topic: name("a").to_string(),
        policies: Box::new(policies),
    };
    manager.handle(now, update, &mut effects);
    let limit = |topic| {
        manager
            .topic(&name(topic))
            .unwrap()
            .stats()
            .backlog
            .bytes_limit
    };
    assert_eq!((limit("a"), limit("b")), (Some(5), None));
}

/// Time from a topic's last disconnect until it closes its log, with `others` other topics loaded.
fn unload_delay_ms(others: u32) -> u64 {
    let settings = TopicSettings {
        loaded_topics_threshold: 3,
        ..TopicSettings::default()
    };
    let names = Arc::new(ProducerNameGenerator::new("test-1", 0, 1));
    let mut manager = TopicManager::new(Arc::new(settings), names);
    let mut effects = Vec::new();
    let mut all: Vec<String> = (0..others)
        .map(|number| format!("other-{number}"))
        .collect();
    all.push("a".to_owned());
    for topic in &all {
        manager.handle(Now::at_millis(0), add_producer(topic), &mut effects);
        manager.handle(Now::at_millis(0), opened(topic), &mut effects);
    }
    let gone = command("a", TopicCommand::SessionClosed);
    manager.handle(Now::at_millis(0), gone, &mut effects);
    let at = manager.next_deadline().unwrap();
    manager.handle(
        Now {
            instant: at,
            ..Now::at_millis(0)
        },
        ManagerInput::Timeout,
        &mut effects,
    );
    let closes = ManagerEffect::Log {
        topic: name("a"),
        request: LogRequest::Close,
    };
    assert!(effects.contains(&closes), "{effects:?}");
    at.since(Instant::default()).as_millis() as u64
}

#[test]
fn idle_topics_unload_sooner_when_many_are_loaded() {
    assert_eq!((unload_delay_ms(2), unload_delay_ms(3)), (60_000, 1000));
}

fn handle_all(
    manager: &mut TopicManager,
    at: u64,
    inputs: Vec<ManagerInput>,
) -> Vec<ManagerEffect> {
    let mut effects = Vec::new();
    for input in inputs {
        manager.handle(Now::at_millis(at), input, &mut effects);
    }
    effects
}

fn is_open(effect: &&ManagerEffect) -> bool {
    let request = LogRequest::Open { create: false };
    matches!(effect, ManagerEffect::Log { request: actual, .. } if *actual == request)
}

#[test]
fn maintenance_loads_topics_in_batches() {
    let mut manager = manager();
    let found = (0..40).map(|number| ManagerInput::LogFound {
        topic: name(&format!("t{number}")),
    });
    handle_all(&mut manager, 0, found.collect());
    // A topic loaded by a command needs no background load.
    let prepare = command(
        "t7",
        TopicCommand::Prepare {
            request_id: 1,
            may_create: false,
        },
    );
    handle_all(&mut manager, 0, vec![prepare]);
    let mut loaded = Vec::new();
    for at in [0, 1, 100, 200, 300] {
        let effects = handle_all(&mut manager, at, vec![ManagerInput::Timeout]);
        loaded.push(effects.iter().filter(is_open).count());
    }
    assert_eq!(loaded, [16, 0, 16, 7, 0]);
}

#[test]
fn closed_log_reopens_when_due_or_disk_is_full() {
    for is_full in [false, true] {
        let mut manager = manager();
        let log_reply = |reply| ManagerInput::LogReply {
            topic: name("a"),
            reply,
        };
        handle_all(
            &mut manager,
            0,
            vec![
                add_producer("a"),
                opened("a"),
                command("a", TopicCommand::SessionClosed),
            ],
        );
        handle_all(&mut manager, 60_000, vec![ManagerInput::Timeout]);
        let due = Some(Now::at_millis(900_000).instant);
        handle_all(
            &mut manager,
            60_001,
            vec![log_reply(LogReply::Closed { due })],
        );
        assert!(manager.is_idle());
        assert_eq!(manager.next_deadline(), due);
        handle_all(
            &mut manager,
            70_000,
            vec![ManagerInput::DiskChanged { is_full }],
        );
        let effects = handle_all(&mut manager, 70_000, vec![ManagerInput::Timeout]);
        assert_eq!(effects.iter().any(|effect| is_open(&effect)), is_full);
        let effects = handle_all(&mut manager, 900_000, vec![ManagerInput::Timeout]);
        assert_eq!(effects.iter().any(|effect| is_open(&effect)), !is_full);
    }
}

/// The new policies may retain less data.
#[test]
fn namespace_policy_change_loads_its_topics() {
    for (namespace, is_loaded) in [("public/default", true), ("public/other", false)] {
        let mut manager = manager();
        manager
            .maintenance
            .set(&name("a"), Now::at_millis(900_000).instant);
        let changed = ManagerInput::PoliciesChanged {
            namespace: namespace.to_owned(),
            policies: Box::default(),
        };
        let effects = handle_all(&mut manager, 1, vec![changed, ManagerInput::Timeout]);
        assert_eq!(effects.iter().any(|effect| is_open(&effect)), is_loaded);
    }
}

#[test]
fn topic_loads_while_broker_unacked_limit_is_exceeded() {
    let mut manager = manager();
    let share = ManagerInput::UnackedLimited { share: Some(16) };
    handle_all(&mut manager, 0, vec![share, add_producer("a")]);
    let effects = handle_all(&mut manager, 1, vec![opened("a")]);
    assert!(
        effects.iter().any(|effect| matches!(
            effect,
            ManagerEffect::Event(to) if matches!(to.event, SessionEvent::ProducerReady { .. })
        )),
        "{effects:?}"
    );
}

#[test]
fn reclaim_space_trims_topics_without_subscriptions() {
    let mut manager = manager();
    handle_all(&mut manager, 0, vec![add_producer("a"), opened("a")]);
    let effects = handle_all(&mut manager, 1, vec![ManagerInput::ReclaimSpace]);
    let is_trim = |effect: &ManagerEffect| {
        matches!(
            effect,
            ManagerEffect::Log {
                request: LogRequest::TrimNow { .. },
                ..
            }
        )
    };
    assert!(effects.iter().any(is_trim), "{effects:?}");
}
