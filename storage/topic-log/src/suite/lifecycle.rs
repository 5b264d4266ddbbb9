//! Opening, finding, closing.

use super::fixture::{Fixture, namespace, topic};
use bytes::Bytes;
use hulse_events::log::TopicExistence;
use hulse_events::{LogContents, LogError, LogReply, LogRequest};
use hulse_model::Position;

pub(super) fn creation_requires_the_flag_and_the_namespace(fixture: &mut Fixture<'_>) {
    let name = fixture.topic.to_string();
    let no_namespace = LogError::NoSuchNamespace("public/default".to_owned());
    assert_eq!(
        fixture.open(true),
        LogReply::OpenFailed {
            error: no_namespace
        }
    );
    fixture.logs.create_namespace(&namespace("public/default"));
    assert_eq!(
        fixture.open(false),
        LogReply::OpenFailed {
            error: LogError::NoSuchTopic(name)
        }
    );
    let empty = LogReply::Opened(Box::new(LogContents {
        entry_ranges: vec![],
        bytes: vec![],
        messages: vec![],
        delayed: Vec::new(),
        sealed: Vec::new(),
        history: Box::default(),
        cursors: vec![],
        buckets: vec![],
        compacted: None,
        properties: vec![],
        terminated: None,
    }));
    assert_eq!(without_history(fixture.open(true)), empty);
    fixture.close();
    assert_eq!(
        without_history(fixture.open(false)),
        empty,
        "a created log exists"
    );
}

pub(super) fn find_reports_existence(fixture: &mut Fixture<'_>) {
    let find = |fixture: &mut Fixture<'_>| {
        let op_id = fixture.new_op_id();
        match fixture.request(LogRequest::Find { op_id }) {
            LogReply::Found {
                op_id: reply_id,
                result: Ok(existence),
            } if reply_id == op_id => TopicExistence {
                // It is the store's to choose.
                incarnation: 0,
                ..existence
            },
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(find(fixture), TopicExistence::default());
    fixture.create_log();
    let existence = TopicExistence {
        exists: true,
        namespace_exists: true,
        ..TopicExistence::default()
    };
    assert_eq!(find(fixture), existence);
    fixture.topic = topic("persistent://public/default/wide topic");
    let wide = fixture.topic.clone();
    fixture.logs.create_partitioned(&wide, 7);
    assert_eq!(
        find(fixture),
        TopicExistence {
            exists: false,
            partitions: Some(7),
            ..existence
        }
    );
    fixture.topic = topic("persistent://public/default/wide topic-partition-0");
    assert_eq!(
        find(fixture),
        TopicExistence {
            exists: false,
            partitions: Some(7),
            ..existence
        }
    );
}

pub(super) fn a_partitioned_topic_has_no_log(fixture: &mut Fixture<'_>) {
    fixture.logs.create_namespace(&namespace("public/default"));
    fixture.topic = topic("persistent://public/default/wide topic");
    let wide = fixture.topic.clone();
    fixture.logs.create_partitioned(&wide, 7);
    let error = LogError::IsPartitioned(wide.to_string());
    assert_eq!(fixture.open(true), LogReply::OpenFailed { error });
    fixture.topic = topic("persistent://public/default/wide topic-partition-0");
    let reply = fixture.open(true);
    assert!(matches!(&reply, LogReply::Opened { .. }), "{reply:?}");
}

pub(super) fn a_log_cannot_be_opened_twice(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let reply = fixture.open(true);
    assert!(matches!(&reply, LogReply::OpenFailed { .. }), "{reply:?}");
    assert_eq!(
        fixture.append(&["a"]).len(),
        1,
        "the open one is not disturbed"
    );
}

pub(super) fn an_unopened_log_rejects_requests(fixture: &mut Fixture<'_>) {
    let (name, body) = ("c".to_owned(), Bytes::new());
    let (from, until) = (Position::EARLIEST, Position::LATEST);
    let requests = [
        LogRequest::Append {
            op_id: 1,
            body: body.clone(),
            messages: 1,
            deliver_at_ms: None,
        },
        LogRequest::Read {
            op_id: 2,
            from,
            until,
            entries_max: 1,
            bytes_max: 1,
        },
        LogRequest::ReadAt {
            op_id: 3,
            positions: vec![from],
        },
        LogRequest::CreateCursor {
            op_id: 4,
            name: name.clone(),
            snapshot: body,
        },
        LogRequest::DeleteCursor { op_id: 5, name },
        LogRequest::SetProperties {
            op_id: 6,
            changes: vec![("k".to_owned(), Some("v".to_owned()))],
        },
        LogRequest::Close,
    ];
    let replies = requests.map(|request| fixture.request(request));
    let rejected = matches!(
        &replies,
        [
            LogReply::NotStored { op_id: 1, .. },
            LogReply::Read {
                op_id: 2,
                result: Err(_),
                ..
            },
            LogReply::Read {
                op_id: 3,
                result: Err(_),
                ..
            },
            LogReply::CursorSaved {
                op_id: 4,
                result: Err(_),
                ..
            },
            LogReply::CursorDeleted {
                op_id: 5,
                result: Err(_),
                ..
            },
            LogReply::PropertiesSet {
                op_id: 6,
                result: Err(_),
            },
            LogReply::Closed { due: None },
        ]
    );
    assert!(rejected, "{replies:?}");
}

pub(super) fn entries_survive_close(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let positions = fixture.append(&["a", "b"]);
    fixture.close();
    let (entry_ranges, _) = fixture.reopen();
    assert_eq!(entry_ranges, [(positions[1].ledger, positions[1].entry)]);
    let more = fixture.append(&["c"]);
    assert!(more[0] > positions[1]);
    let texts: Vec<String> = fixture
        .read_all()
        .into_iter()
        .map(|(_, text)| text)
        .collect();
    assert_eq!(texts, ["a", "b", "c"]);
}

pub(super) fn properties_survive_close_and_crash(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    fixture.set_properties(&[("k", Some("1")), ("gone", Some("0"))]);
    fixture.set_properties(&[("other", Some("2"))]);
    fixture.append(&["a"]);
    fixture.set_properties(&[("gone", None), ("k", Some("3")), ("never", None)]);
    fixture.logs.crash();
    let expected = [("k", "3"), ("other", "2")].map(|(k, v)| (k.to_owned(), v.to_owned()));
    assert_eq!(fixture.properties_when_opened(), expected);
    fixture.set_properties(&[("k", Some("4"))]);
    fixture.close();
    assert_eq!(fixture.properties_when_opened()[0].1, "4");
}

pub(super) fn an_unopened_log_can_be_deleted(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    fixture.append(&["a"]);
    fixture.create_cursor("s", b"snapshot").expect("a cursor");
    let rejected = fixture.request(LogRequest::DeleteUnopened);
    assert!(
        matches!(&rejected, LogReply::Deleted { result: Err(_) }),
        "rejected while the log is open: {rejected:?}"
    );
    fixture.logs.crash();
    let gone = LogReply::Deleted { result: Ok(()) };
    assert_eq!(fixture.request(LogRequest::DeleteUnopened), gone);
    let error = LogError::NoSuchTopic(fixture.topic.to_string());
    assert_eq!(
        fixture.open(false),
        LogReply::OpenFailed {
            error: error.clone()
        }
    );
    assert_eq!(
        fixture.request(LogRequest::DeleteUnopened),
        LogReply::Deleted { result: Err(error) }
    );
}

pub(super) fn deletion_removes_all_contents(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    fixture.append_in_ledgers(&["a", "b"]);
    fixture.append(&["c"]);
    fixture.create_cursor("s", b"snapshot").expect("a cursor");
    fixture.set_properties(&[("key", Some("value"))]);
    let gone = LogReply::Deleted { result: Ok(()) };
    assert_eq!(fixture.request(LogRequest::Delete), gone);
    let rejected = fixture.request(LogRequest::Delete);
    assert!(
        matches!(&rejected, LogReply::Deleted { result: Err(_) }),
        "rejected while the log is not open: {rejected:?}"
    );
    let missing = LogReply::OpenFailed {
        error: LogError::NoSuchTopic(fixture.topic.to_string()),
    };
    assert_eq!(fixture.open(false), missing);
    fixture.logs.crash();
    assert_eq!(fixture.open(false), missing);
    let empty = LogReply::Opened(Box::new(LogContents {
        entry_ranges: vec![],
        bytes: vec![],
        messages: vec![],
        delayed: Vec::new(),
        sealed: Vec::new(),
        history: Box::default(),
        cursors: vec![],
        buckets: vec![],
        compacted: None,
        properties: vec![],
        terminated: None,
    }));
    assert_eq!(
        without_history(fixture.open(true)),
        empty,
        "a recreated log is empty"
    );
}

pub(super) fn a_terminated_log_rejects_appends(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let last = fixture.append(&["a", "b"]).pop().expect("two positions");
    let ended = LogReply::Terminated { result: Ok(last) };
    for _ in 0..2 {
        assert_eq!(fixture.request(LogRequest::Terminate), ended);
        let op_id = fixture.new_op_id();
        let reply = fixture.request(LogRequest::Append {
            op_id,
            body: "late".into(),
            messages: 1,
            deliver_at_ms: None,
        });
        let error = LogError::Terminated(fixture.topic.to_string());
        assert_eq!(reply, LogReply::NotStored { op_id, error });
        fixture.logs.crash();
        let reply = fixture.open(false);
        assert!(
            matches!(&reply, LogReply::Opened(log) if log.terminated == Some(last)),
            "{reply:?}"
        );
        assert_eq!(fixture.read_all().len(), 2);
    }
}

/// Removes the times, which differ at each opening.
fn without_history(mut reply: LogReply) -> LogReply {
    if let LogReply::Opened(log) = &mut reply {
        *log.history = Default::default();
    }
    reply
}
