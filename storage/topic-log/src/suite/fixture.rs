//! A blocking client for the logs under test.

use super::LogsUnderTest;
use bytes::Bytes;
use hulse_events::log::{CursorRecord, SavedCursor};
use hulse_events::{LogError, LogReply, LogRequest, StoredEntry};
use hulse_model::{NamespaceName, Position, TopicName};

/// Steps to wait for a reply before failing the test.
const STEPS_MAX: usize = 10_000;

pub(super) struct Fixture<'a> {
    pub(super) logs: &'a mut dyn LogsUnderTest,
    pub(super) topic: TopicName,
    next_op_id: u64,
}

impl Fixture<'_> {
    pub(super) fn new(logs: &mut dyn LogsUnderTest) -> Fixture<'_> {
        Fixture {
            logs,
            topic: topic("persistent://public/default/orders"),
            next_op_id: 0,
        }
    }

    /// Creates the namespace and opens the log.
    pub(super) fn create_log(&mut self) {
        let namespace = self.topic.namespace().clone();
        self.logs.create_namespace(&namespace);
        let reply = self.open(true);
        assert!(
            matches!(&reply, LogReply::Opened { .. }),
            "a new log opens: {reply:?}"
        );
    }

    pub(super) fn new_op_id(&mut self) -> u64 {
        self.next_op_id += 1;
        self.next_op_id
    }

    /// Waits for `count` replies to the fixture's topic.
    pub(super) fn replies(&mut self, count: usize) -> Vec<LogReply> {
        let mut found = Vec::new();
        for _ in 0..STEPS_MAX {
            for (topic, reply) in self.logs.step() {
                assert_eq!(topic, self.topic, "a reply goes to the requesting topic");
                found.push(reply);
            }
            if found.len() >= count {
                assert_eq!(found.len(), count, "one reply per request: {found:?}");
                return found;
            }
        }
        panic!("expected {count} replies, got {found:?}");
    }

    pub(super) fn request(&mut self, request: LogRequest) -> LogReply {
        let topic = self.topic.clone();
        self.logs.submit(&topic, request);
        self.replies(1).remove(0)
    }

    pub(super) fn open(&mut self, create: bool) -> LogReply {
        self.request(LogRequest::Open { create })
    }

    /// Reopens the log and returns its entry ranges and cursors.
    pub(super) fn reopen(&mut self) -> (Vec<(i64, i64)>, Vec<SavedCursor>) {
        match self.open(false) {
            LogReply::Opened(log) => (log.entry_ranges, log.cursors),
            other => panic!("the log opens again: {other:?}"),
        }
    }

    /// Reopens the log and returns its properties, sorted.
    pub(super) fn properties_when_opened(&mut self) -> Vec<(String, String)> {
        match self.open(false) {
            LogReply::Opened(log) => {
                let mut properties = log.properties;
                properties.sort();
                properties
            }
            other => panic!("the log opens again: {other:?}"),
        }
    }

    pub(super) fn set_properties(&mut self, changes: &[(&str, Option<&str>)]) {
        let op_id = self.new_op_id();
        let changes = changes.iter();
        let changes = changes
            .map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned)))
            .collect();
        let reply = self.request(LogRequest::SetProperties { op_id, changes });
        assert_eq!(
            reply,
            LogReply::PropertiesSet {
                op_id,
                result: Ok(())
            }
        );
    }

    /// Submits all appends, then waits for their replies.
    pub(super) fn append(&mut self, bodies: &[&str]) -> Vec<Position> {
        let topic = self.topic.clone();
        let mut op_ids = Vec::new();
        for body in bodies {
            let op_id = self.new_op_id();
            op_ids.push(op_id);
            let body = Bytes::copy_from_slice(body.as_bytes());
            self.logs.submit(
                &topic,
                LogRequest::Append {
                    op_id,
                    body,
                    messages: 1,
                    deliver_at_ms: None,
                },
            );
        }
        let stored =
            self.replies(bodies.len())
                .into_iter()
                .zip(op_ids)
                .map(|(reply, expected_id)| match reply {
                    LogReply::Stored { op_id, position } if op_id == expected_id => position,
                    other => panic!("append {expected_id} is stored in order: {other:?}"),
                });
        stored.collect()
    }

    /// Appends one at a time, reopening in between so that each entry starts a new ledger.
    pub(super) fn append_in_ledgers(&mut self, bodies: &[&str]) -> Vec<Position> {
        let mut positions = Vec::new();
        for body in bodies {
            positions.extend(self.append(&[body]));
            self.close();
            self.reopen();
        }
        positions
    }

    pub(super) fn close(&mut self) {
        assert_eq!(
            self.request(LogRequest::Close),
            LogReply::Closed { due: None }
        );
    }

    pub(super) fn read(
        &mut self,
        from: Position,
        until: Position,
        entries_max: u32,
        bytes_max: usize,
    ) -> Vec<StoredEntry> {
        let op_id = self.new_op_id();
        let reply = self.request(LogRequest::Read {
            op_id,
            from,
            until,
            entries_max,
            bytes_max,
        });
        entries_of(reply, op_id)
    }

    pub(super) fn read_at(&mut self, positions: Vec<Position>) -> Vec<StoredEntry> {
        let op_id = self.new_op_id();
        let reply = self.request(LogRequest::ReadAt { op_id, positions });
        entries_of(reply, op_id)
    }

    /// Every entry from the beginning.
    pub(super) fn read_all(&mut self) -> Vec<(Position, String)> {
        let (mut from, mut found) = (Position::EARLIEST, Vec::new());
        loop {
            let entries = self.read(from, Position::LATEST, 1000, 1 << 20);
            let Some(last) = entries.last() else {
                return found;
            };
            from = last.position.after();
            found.extend(
                entries
                    .iter()
                    .map(|entry| (entry.position, text(&entry.body))),
            );
        }
    }

    pub(super) fn create_cursor(&mut self, name: &str, snapshot: &[u8]) -> Result<(), LogError> {
        let op_id = self.new_op_id();
        let snapshot = Bytes::copy_from_slice(snapshot);
        let reply = self.request(LogRequest::CreateCursor {
            op_id,
            name: name.to_owned(),
            snapshot,
        });
        saved(reply, op_id, name)
    }

    pub(super) fn save_cursor(&mut self, name: &str, record: CursorRecord) -> Result<(), LogError> {
        let op_id = self.new_op_id();
        let reply = self.request(LogRequest::SaveCursor {
            op_id,
            name: name.to_owned(),
            record,
        });
        saved(reply, op_id, name)
    }

    pub(super) fn delete_cursor(&mut self, name: &str) {
        let op_id = self.new_op_id();
        let reply = self.request(LogRequest::DeleteCursor {
            op_id,
            name: name.to_owned(),
        });
        assert_eq!(
            reply,
            LogReply::CursorDeleted {
                op_id,
                name: name.to_owned(),
                result: Ok(())
            }
        );
    }
}

pub(super) fn topic(name: &str) -> TopicName {
    TopicName::parse(name).expect("Invariant: the suite's names are valid")
}

pub(super) fn namespace(name: &str) -> NamespaceName {
    NamespaceName::parse(name).expect("Invariant: the suite's names are valid")
}

pub(super) fn text(body: &[u8]) -> String {
    String::from_utf8_lossy(body).into_owned()
}

pub(super) fn delta(text: &str) -> CursorRecord {
    CursorRecord::Delta(Bytes::copy_from_slice(text.as_bytes()))
}

pub(super) fn snapshot(text: &str) -> CursorRecord {
    CursorRecord::Snapshot(Bytes::copy_from_slice(text.as_bytes()))
}

/// Formats a cursor as its snapshot followed by `+delta` for each delta.
pub(super) fn cursor_text(cursor: &SavedCursor) -> String {
    let deltas = cursor
        .deltas
        .iter()
        .map(|delta| format!("+{}", text(delta)));
    format!("{}{}", text(&cursor.snapshot), deltas.collect::<String>())
}

fn entries_of(reply: LogReply, expected_id: u64) -> Vec<StoredEntry> {
    match reply {
        LogReply::Read {
            op_id,
            result: Ok(entries),
            damaged,
        } if op_id == expected_id => {
            assert!(damaged.is_empty(), "nothing is damaged: {damaged:?}");
            entries
        }
        other => panic!("read {expected_id} returns entries: {other:?}"),
    }
}

fn saved(reply: LogReply, expected_id: u64, cursor_name: &str) -> Result<(), LogError> {
    match reply {
        LogReply::CursorSaved {
            op_id,
            name,
            result,
        } if op_id == expected_id && name == cursor_name => result,
        other => panic!("unexpected reply to save {expected_id} of {cursor_name}: {other:?}"),
    }
}
