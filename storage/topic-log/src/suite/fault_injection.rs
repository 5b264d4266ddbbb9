//! A random workload on two topics with faults and crashes, checked against a model of the
//! confirmed data.

use super::LogsUnderTest;
use super::fixture::{namespace, topic};
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogContents, LogError, LogReply, LogRequest};
use hulse_io::Rng;
use hulse_model::{Position, TopicName};
use std::collections::{BTreeMap, VecDeque};

const CURSOR: &str = "sub";
const STEPS: usize = 300;
/// Steps within which a log must become idle.
const STEPS_MAX: usize = 5_000;

/// Counts from one run, so that a test can check that faults and progress both occurred.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunStats {
    /// Entries stored.
    pub stored: u64,
    /// Appends that failed.
    pub not_stored: u64,
    /// Cursor records stored.
    pub saved: u64,
    /// Entries read and compared.
    pub read: u64,
    /// Crashes, lost logs and failed opens.
    pub interruptions: u64,
}

#[derive(Default)]
struct TopicModel {
    state: LogState,
    appended: BTreeMap<u64, Bytes>,
    pending: VecDeque<u64>,
    confirmed: BTreeMap<Position, Bytes>,
    trimmed: Option<Position>,
    cursor: Option<Vec<u64>>,
    /// Every submitted record, and whether it was a snapshot.
    records: BTreeMap<u64, bool>,
    cursor_created: bool,
    needs_snapshot: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LogState {
    #[default]
    Closed,
    Pending,
    Open,
}

struct Scenario<'a> {
    logs: &'a mut dyn LogsUnderTest,
    rng: &'a mut dyn Rng,
    topics: BTreeMap<TopicName, TopicModel>,
    next_op_id: u64,
    stats: RunStats,
}

/// Runs one random workload. `rng` chooses requests and crashes; the logs inject their own faults.
pub fn run_with_faults(logs: &mut dyn LogsUnderTest, rng: &mut dyn Rng) -> RunStats {
    logs.create_namespace(&namespace("public/default"));
    let names = [
        "persistent://public/default/a",
        "persistent://public/default/b",
    ];
    let topics = names
        .map(|name| (topic(name), TopicModel::default()))
        .into();
    let mut scenario = Scenario {
        logs,
        rng,
        topics,
        next_op_id: 0,
        stats: RunStats::default(),
    };
    for _ in 0..STEPS {
        scenario.step();
        scenario.handle_replies();
    }
    scenario.drain_and_verify();
    scenario.stats
}

impl Scenario<'_> {
    fn step(&mut self) {
        let names: Vec<TopicName> = self.topics.keys().cloned().collect();
        let Some(name) = names.get(self.rng.below(names.len() as u64) as usize) else {
            return;
        };
        match self.rng.below(100) {
            0..45 => self.append(name),
            45..65 => self.save(name),
            65..75 => self.read(name),
            75..79 => self.trim(name),
            79..81 => self.submit(name, LogRequest::Close),
            81..84 => self.crash(),
            _ => {}
        }
        for name in &names {
            self.open(name);
        }
    }

    fn new_op_id(&mut self) -> u64 {
        self.next_op_id += 1;
        self.next_op_id
    }

    fn submit(&mut self, name: &TopicName, request: LogRequest) {
        let Some(topic) = self
            .topics
            .get_mut(name)
            .filter(|topic| topic.state == LogState::Open)
        else {
            return;
        };
        if matches!(request, LogRequest::Close) {
            topic.state = LogState::Pending;
        }
        self.logs.submit(name, request);
    }

    fn open(&mut self, name: &TopicName) {
        let Some(topic) = self
            .topics
            .get_mut(name)
            .filter(|topic| topic.state == LogState::Closed)
        else {
            return;
        };
        topic.state = LogState::Pending;
        self.logs.submit(name, LogRequest::Open { create: true });
    }

    fn append(&mut self, name: &TopicName) {
        for _ in 0..self.rng.below(5) {
            let op_id = self.new_op_id();
            let Some(topic) = self
                .topics
                .get_mut(name)
                .filter(|topic| topic.state == LogState::Open)
            else {
                return;
            };
            let body = Bytes::from(format!("{}-{op_id}", name.local()));
            topic.appended.insert(op_id, body.clone());
            topic.pending.push_back(op_id);
            self.submit(
                name,
                LogRequest::Append {
                    op_id,
                    body,
                    messages: 1,
                    deliver_at_ms: None,
                },
            );
        }
    }

    fn save(&mut self, name: &TopicName) {
        let op_id = self.new_op_id();
        let wants_snapshot = self.rng.chance(1, 5);
        let Some(topic) = self
            .topics
            .get_mut(name)
            .filter(|topic| topic.state == LogState::Open)
        else {
            return;
        };
        let (body, cursor) = (Bytes::from(op_id.to_string()), CURSOR.to_owned());
        let is_snapshot = topic.needs_snapshot || wants_snapshot || !topic.cursor_created;
        topic.records.insert(op_id, is_snapshot);
        topic.needs_snapshot = false;
        let request = if !std::mem::replace(&mut topic.cursor_created, true) {
            LogRequest::CreateCursor {
                op_id,
                name: cursor,
                snapshot: body,
            }
        } else {
            let record = match is_snapshot {
                true if self.rng.chance(300, 1000) => CursorRecord::Reset(body),
                true => CursorRecord::Snapshot(body),
                false => CursorRecord::Delta(body),
            };
            LogRequest::SaveCursor {
                op_id,
                name: cursor,
                record,
            }
        };
        self.submit(name, request);
    }

    fn read(&mut self, name: &TopicName) {
        let op_id = self.new_op_id();
        let Some(topic) = self.topics.get(name) else {
            return;
        };
        let index = self.rng.below(topic.confirmed.len() as u64) as usize;
        let from = topic
            .confirmed
            .keys()
            .nth(index)
            .copied()
            .unwrap_or(Position::EARLIEST);
        let entries_max = self.rng.below(6) as u32;
        self.submit(
            name,
            LogRequest::Read {
                op_id,
                from,
                until: Position::LATEST,
                entries_max,
                bytes_max: 40,
            },
        );
    }

    fn trim(&mut self, name: &TopicName) {
        let Some(topic) = self
            .topics
            .get_mut(name)
            .filter(|topic| topic.state == LogState::Open)
        else {
            return;
        };
        let index = self.rng.below(topic.confirmed.len() as u64 / 2 + 1) as usize;
        if let Some(up_to) = topic.confirmed.keys().nth(index).copied() {
            topic.trimmed = topic.trimmed.max(Some(up_to));
            self.submit(
                name,
                LogRequest::Trim {
                    up_to,
                    no_subscription: false,
                },
            );
        }
    }

    fn crash(&mut self) {
        self.logs.crash();
        self.stats.interruptions += 1;
        for topic in self.topics.values_mut() {
            topic.state = LogState::Closed;
            topic.pending.clear();
        }
    }

    fn handle_replies(&mut self) {
        for (name, reply) in self.logs.step() {
            let Some(topic) = self.topics.get_mut(&name) else {
                panic!("reply to an unknown topic: {name}")
            };
            topic.handle_reply(reply, &mut self.stats);
        }
    }

    /// Waits until every log is open and idle, then checks that all confirmed entries are readable.
    fn drain_and_verify(&mut self) {
        let names: Vec<TopicName> = self.topics.keys().cloned().collect();
        for name in &names {
            self.wait_for_replies(name);
            let found = self.read_all(name);
            let Some(topic) = self.topics.get(name) else {
                continue;
            };
            for (position, body) in topic.retained() {
                assert_eq!(
                    found.get(position),
                    Some(body),
                    "{name}: {position} was stored"
                );
            }
        }
    }

    fn wait_for_replies(&mut self, name: &TopicName) {
        for _ in 0..STEPS_MAX {
            self.open(name);
            let topic = self.topics.get(name);
            if topic.is_some_and(|topic| topic.state == LogState::Open && topic.pending.is_empty())
            {
                return;
            }
            self.handle_replies();
        }
        panic!("{name} does not open, or an append gets no reply");
    }

    fn read_all(&mut self, name: &TopicName) -> BTreeMap<Position, Bytes> {
        let (mut from, mut found) = (Position::EARLIEST, BTreeMap::new());
        for _ in 0..STEPS_MAX {
            self.wait_for_replies(name);
            let (op_id, until) = (self.new_op_id(), Position::LATEST);
            let (entries_max, bytes_max) = (100, 10_000);
            self.submit(
                name,
                LogRequest::Read {
                    op_id,
                    from,
                    until,
                    entries_max,
                    bytes_max,
                },
            );
            match self.wait_for_read(op_id) {
                Some(entries) if entries.is_empty() => return found,
                Some(entries) => {
                    from = entries
                        .last()
                        .map_or(from, |(position, _)| position.after());
                    found.extend(entries);
                }
                None => {}
            }
        }
        panic!("{name} cannot be read to its end");
    }

    fn wait_for_read(&mut self, read_id: u64) -> Option<Vec<(Position, Bytes)>> {
        for _ in 0..STEPS_MAX {
            let mut outcome = None;
            for (name, reply) in self.logs.step() {
                if let LogReply::Read { op_id, result, .. } = &reply
                    && *op_id == read_id
                {
                    let entries = result.as_ref().ok();
                    outcome =
                        Some(entries.map(|found| {
                            found.iter().map(|e| (e.position, e.body.clone())).collect()
                        }));
                }
                if let Some(topic) = self.topics.get_mut(&name) {
                    topic.handle_reply(reply, &mut self.stats);
                }
            }
            if let Some(outcome) = outcome {
                return outcome;
            }
        }
        panic!("no reply to read {read_id}");
    }
}

impl TopicModel {
    fn handle_reply(&mut self, reply: LogReply, stats: &mut RunStats) {
        match reply {
            LogReply::Opened(log) => {
                let LogContents {
                    entry_ranges,
                    cursors,
                    ..
                } = *log;
                self.state = LogState::Open;
                self.check_entry_ranges(&entry_ranges);
                let cursor = cursors.into_iter().find(|cursor| cursor.name == CURSOR);
                let records = cursor.map(|cursor| {
                    let records = std::iter::once(&cursor.snapshot).chain(&cursor.deltas);
                    records
                        .filter_map(|record| String::from_utf8_lossy(record).parse().ok())
                        .collect()
                });
                self.check_cursor(records);
            }
            LogReply::OpenFailed { error } => {
                let is_transient = matches!(
                    error,
                    LogError::Timeout(_) | LogError::Io(_) | LogError::Fenced(_)
                );
                assert!(
                    is_transient,
                    "open failed with a non-transient error: {error}"
                );
                self.on_interrupted(stats);
            }
            LogReply::Stored { op_id, position } => {
                assert_eq!(
                    self.pending.pop_front(),
                    Some(op_id),
                    "replies arrive in append order"
                );
                let last = self.confirmed.last_key_value().map(|(last, _)| *last);
                assert!(Some(position) > last, "{position} comes after {last:?}");
                let body = self.appended.get(&op_id).cloned().unwrap_or_default();
                self.confirmed.insert(position, body);
                stats.stored += 1;
            }
            LogReply::NotStored { op_id, .. } => {
                assert_eq!(
                    self.pending.pop_front(),
                    Some(op_id),
                    "replies arrive in append order"
                );
                stats.not_stored += 1;
            }
            LogReply::Read {
                result: Ok(entries),
                damaged,
                ..
            } => {
                assert!(damaged.is_empty(), "nothing is damaged: {damaged:?}");
                for entry in entries {
                    if let Some(body) = self.confirmed.get(&entry.position) {
                        assert_eq!(
                            body, &entry.body,
                            "{} reads back as it was stored",
                            entry.position
                        );
                        stats.read += 1;
                    }
                }
            }
            LogReply::CursorSaved {
                op_id,
                result: Ok(()),
                ..
            } => {
                if self.records.get(&op_id) == Some(&true) {
                    self.cursor = Some(Vec::new());
                }
                self.cursor.get_or_insert_default().push(op_id);
                stats.saved += 1;
            }
            LogReply::CursorSaved { .. } => {
                self.needs_snapshot = true;
                self.cursor_created = self.cursor.is_some();
            }
            LogReply::Trimmed { first } => {
                assert!(
                    self.retained().all(|(position, _)| *position >= first),
                    "needed entries before {first} are gone"
                );
            }
            LogReply::Lost { .. } => self.on_interrupted(stats),
            LogReply::Closed { .. } => {
                assert!(
                    self.pending.is_empty(),
                    "every append gets a reply before the log closes"
                );
                self.state = LogState::Closed;
            }
            LogReply::Read { .. }
            | LogReply::Found { .. }
            | LogReply::CursorDeleted { .. }
            | LogReply::BucketWritten { .. }
            | LogReply::BlockRead { .. }
            | LogReply::Compaction { .. }
            | LogReply::Deleted { .. }
            | LogReply::TrimDone { .. }
            | LogReply::WritesChecked { .. }
            | LogReply::Offload(_)
            | LogReply::Terminated { .. }
            | LogReply::PropertiesSet { .. } => {}
        }
    }

    fn on_interrupted(&mut self, stats: &mut RunStats) {
        self.state = LogState::Closed;
        stats.interruptions += 1;
    }

    fn retained(&self) -> impl Iterator<Item = (&Position, &Bytes)> {
        self.confirmed
            .iter()
            .filter(|(position, _)| Some(**position) > self.trimmed)
    }

    fn check_entry_ranges(&self, entry_ranges: &[(i64, i64)]) {
        assert!(
            entry_ranges.is_sorted_by(|a, b| a.0 < b.0),
            "ledgers come in order: {entry_ranges:?}"
        );
        for (position, _) in self.retained() {
            let holds =
                |(ledger, last): &(i64, i64)| *ledger == position.ledger && position.entry <= *last;
            assert!(
                entry_ranges.iter().any(holds),
                "stored entry {position} is not in {entry_ranges:?}"
            );
        }
    }

    /// The recovered cursor holds every confirmed record since the newest confirmed snapshot, or
    /// starts with a later snapshot, and holds only submitted records.
    fn check_cursor(&mut self, found: Option<Vec<u64>>) {
        if let Some(confirmed) = &self.cursor {
            let found = found.as_deref().unwrap_or_default();
            let newer = found.first() > confirmed.last();
            let holds_all = confirmed.iter().all(|record| found.contains(record));
            assert!(
                newer || holds_all,
                "records {confirmed:?} were confirmed, but the cursor is {found:?}"
            );
            assert!(
                found.iter().all(|record| self.records.contains_key(record)),
                "{found:?} was never submitted"
            );
            assert!(
                found.is_sorted_by(|a, b| a < b),
                "records come in order: {found:?}"
            );
        }
        self.cursor_created = found.is_some();
        self.needs_snapshot = false;
        self.cursor = found;
    }
}
