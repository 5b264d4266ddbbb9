//! Randomized test with reordered replies, errors, timeouts, crashes and competing owners, checked
//! against a model of the confirmed data.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogContents, LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_model::Position;
use std::collections::BTreeMap;
use std::time::Duration;

/// The data that must survive.
#[derive(Default)]
struct Model {
    next_op_id: u64,
    submitted: BTreeMap<u64, Bytes>,
    /// Appends awaiting a reply, by owner, in order.
    pending: BTreeMap<OwnerId, Vec<u64>>,
    confirmed: BTreeMap<Position, Bytes>,
    /// The last confirmed entry when each owner opened the log.
    confirmed_before: BTreeMap<OwnerId, Option<Position>>,
    /// The confirmed cursor records when each owner opened the log.
    cursor_before: BTreeMap<OwnerId, Vec<String>>,
    trimmed: Option<Position>,
    /// The cursor: whether it exists, its confirmed records, and all submitted records (`true` for
    /// snapshots).
    cursor_exists: bool,
    cursor_confirmed: Vec<String>,
    cursor_submitted: BTreeMap<String, bool>,
    needs_snapshot: bool,
    /// The highest confirmed property value; values only increase.
    property_confirmed: Option<u64>,
    /// `property_confirmed` when each owner opened the log.
    property_before: BTreeMap<OwnerId, Option<u64>>,
    lost: u64,
}

struct Scenario {
    fixture: Fixture,
    model: Model,
    owner: Option<OwnerId>,
    usable: bool,
}

const CURSOR: &str = "sub";

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let settings = Settings {
            ledger_entries_max: 4,
            rollover_age_min: Duration::ZERO,
            cursor_ledger_entries_max: 6,
            cursor_part_bytes_max: 3,
            node_snapshot_bytes_max: 8,
            inactive_timeout: seed.is_multiple_of(2).then_some(Duration::from_millis(1)),
            ..Settings::default()
        };
        let mut fixture = Fixture::new(seed, settings);
        fixture.storage.faults = match seed % 3 {
            0 => Faults::default(),
            1 => Faults {
                timeouts: 60,
                errors: 30,
            },
            _ => Faults {
                timeouts: 200,
                errors: 100,
            },
        };
        Scenario {
            fixture,
            model: Model::default(),
            owner: None,
            usable: false,
        }
    }

    fn run(&mut self) {
        for _ in 0..400 {
            match self.fixture.rng.below(100) {
                0..35 => self.append(),
                35..50 => self.save(),
                50..54 => self.trim(),
                54..57 => self.crash(),
                57..58 => self.close(),
                58..60 => self.take_over(),
                60..63 => self.fixture.advance_time(400),
                63..66 => self.set_property(),
                _ => {
                    self.fixture.step();
                }
            }
            self.handle_replies();
            self.check_stored();
            if self.owner.is_none() {
                self.owner = Some(self.open());
                self.usable = false;
            }
        }
        self.finish();
    }

    fn append(&mut self) {
        let Some(owner) = self.owner.filter(|_| self.usable) else {
            return;
        };
        for _ in 0..self.fixture.rng.below(4) {
            let op_id = self.model.next_op_id;
            self.model.next_op_id += 1;
            let body = Bytes::from(format!("m{op_id}"));
            self.model.submitted.insert(op_id, body.clone());
            self.model.pending.entry(owner).or_default().push(op_id);
            self.fixture.send(
                owner,
                LogRequest::Append {
                    op_id,
                    messages: 1,
                    deliver_at_ms: None,
                    body,
                },
            );
        }
    }

    fn save(&mut self) {
        let Some(owner) = self.owner.filter(|_| self.usable) else {
            return;
        };
        let op_id = self.model.next_op_id;
        self.model.next_op_id += 1;
        let text = format!("<{op_id}>");
        let body = Bytes::from(text.clone());
        let name = CURSOR.to_owned();
        if !self.model.cursor_exists {
            self.model.cursor_exists = true;
            self.model.needs_snapshot = false;
            self.model.cursor_submitted.insert(text, true);
            return self.fixture.send(
                owner,
                LogRequest::CreateCursor {
                    op_id,
                    name,
                    snapshot: body,
                },
            );
        }
        let is_snapshot = self.model.needs_snapshot || self.fixture.rng.chance(200);
        let record = match is_snapshot {
            true if self.fixture.rng.chance(300) => CursorRecord::Reset(body),
            true => CursorRecord::Snapshot(body),
            false => CursorRecord::Delta(body),
        };
        self.model.cursor_submitted.insert(text, is_snapshot);
        self.model.needs_snapshot = false;
        self.fixture.send(
            owner,
            LogRequest::SaveCursor {
                op_id,
                name,
                record,
            },
        );
    }

    fn set_property(&mut self) {
        let Some(owner) = self.owner.filter(|_| self.usable) else {
            return;
        };
        let op_id = self.model.next_op_id;
        self.model.next_op_id += 1;
        let changes = vec![("grows".to_owned(), Some(op_id.to_string()))];
        self.fixture
            .send(owner, LogRequest::SetProperties { op_id, changes });
    }

    fn trim(&mut self) {
        let Some(owner) = self.owner.filter(|_| self.usable) else {
            return;
        };
        let index = self.fixture.rng.below(self.model.confirmed.len() as u64) as usize;
        if let Some(up_to) = self.model.confirmed.keys().nth(index).copied() {
            self.model.trimmed = self.model.trimmed.max(Some(up_to));
            let trim = match self.fixture.rng.chance(300) {
                true => LogRequest::TrimNow {
                    op_id: 0,
                    up_to,
                    ignore_retention: true,
                    include_open_ledger: self.fixture.rng.chance(500),
                },
                false => LogRequest::Trim {
                    up_to,
                    no_subscription: false,
                },
            };
            self.fixture.send(owner, trim);
        }
    }

    fn crash(&mut self) {
        if let Some(owner) = self.owner.take() {
            self.fixture.crash(owner);
            self.model.pending.remove(&owner);
        }
    }

    fn close(&mut self) {
        if let Some(owner) = self.owner.filter(|_| self.usable) {
            self.usable = false;
            self.fixture.send(owner, LogRequest::Close);
        }
    }

    /// Opens the log with a second owner while the first is still running.
    fn take_over(&mut self) {
        self.owner = Some(self.open());
        self.usable = false;
    }

    fn handle_replies(&mut self) {
        for (owner, reply) in self.fixture.take_replies() {
            match reply {
                LogReply::Opened(log) => {
                    let LogContents {
                        entry_ranges,
                        cursors,
                        properties,
                        ..
                    } = *log;
                    let property = properties
                        .first()
                        .map(|(_, value)| value.parse().expect("a number"));
                    assert!(
                        property >= self.model.property_before[&owner],
                        "{property:?} came back, {:?} was confirmed",
                        self.model.property_confirmed
                    );
                    self.check_entry_ranges(owner, &entry_ranges);
                    if self.owner == Some(owner) {
                        self.usable = true;
                        let found = cursors.first().map(|cursor| {
                            let parts = std::iter::once(&cursor.snapshot).chain(&cursor.deltas);
                            parts
                                .map(|part| String::from_utf8_lossy(part).into_owned())
                                .collect::<Vec<_>>()
                        });
                        self.check_cursor(owner, found);
                    }
                }
                LogReply::OpenFailed { error } => {
                    assert!(
                        !matches!(error, hulse_events::LogError::Damaged(_)),
                        "{error}"
                    );
                    self.on_closed(owner);
                }
                LogReply::Stored { op_id, position } => {
                    self.on_append_reply(owner, op_id);
                    let body = self
                        .model
                        .submitted
                        .get(&op_id)
                        .expect("was submitted")
                        .clone();
                    let last = self.model.confirmed.last_key_value().map(|(last, _)| *last);
                    assert!(Some(position) > last, "{position} comes after {last:?}");
                    self.model.confirmed.insert(position, body);
                }
                LogReply::NotStored { op_id, .. } => self.on_append_reply(owner, op_id),
                LogReply::CursorSaved { op_id, result, .. } => {
                    self.cursor_saved(owner, op_id, result.is_ok())
                }
                LogReply::PropertiesSet { op_id, result } => {
                    if result.is_ok() {
                        self.model.property_confirmed =
                            self.model.property_confirmed.max(Some(op_id));
                    }
                }
                LogReply::Lost { .. } => {
                    self.model.lost += 1;
                    self.on_closed(owner);
                }
                LogReply::Closed { .. } | LogReply::Deleted { .. } => self.on_closed(owner),
                LogReply::Trimmed { first } => {
                    assert!(
                        self.retained().all(|position| position >= first),
                        "needed entries before {first} are gone"
                    );
                }
                LogReply::Found { .. }
                | LogReply::Read { .. }
                | LogReply::CursorDeleted { .. }
                | LogReply::BucketWritten { .. }
                | LogReply::BlockRead { .. }
                | LogReply::Compaction { .. }
                | LogReply::TrimDone { .. }
                | LogReply::WritesChecked { .. }
                | LogReply::Offload(_)
                | LogReply::Terminated { .. } => {}
            }
        }
    }

    fn on_append_reply(&mut self, owner: OwnerId, op_id: u64) {
        let Some(pending) = self.model.pending.get_mut(&owner) else {
            return;
        };
        assert_eq!(
            pending.first(),
            Some(&op_id),
            "replies arrive in append order"
        );
        pending.remove(0);
    }

    fn cursor_saved(&mut self, owner: OwnerId, op_id: u64, saved: bool) {
        let text = format!("<{op_id}>");
        if !saved {
            if self.owner == Some(owner) {
                self.model.needs_snapshot = true;
                self.model.cursor_exists &= !self.model.cursor_confirmed.is_empty();
            }
            return;
        }
        if self.model.cursor_submitted[&text] {
            self.model.cursor_confirmed.clear();
        }
        self.model.cursor_confirmed.push(text);
    }

    fn on_closed(&mut self, owner: OwnerId) {
        if let Some(pending) = self.model.pending.remove(&owner) {
            assert!(
                pending.is_empty(),
                "every append gets a reply before the log closes: {pending:?}"
            );
        }
        self.fixture.owners.remove(&owner);
        if self.owner == Some(owner) {
            self.owner = None;
        }
    }

    fn open(&mut self) -> OwnerId {
        let owner = self.fixture.open();
        let last = self.model.confirmed.last_key_value().map(|(last, _)| *last);
        self.model.confirmed_before.insert(owner, last);
        self.model
            .property_before
            .insert(owner, self.model.property_confirmed);
        let cursor = self.model.cursor_confirmed.clone();
        self.model.cursor_before.insert(owner, cursor);
        owner
    }

    /// Entries that another owner confirmed meanwhile may be missing: this owner is then already
    /// fenced.
    fn check_entry_ranges(&self, owner: OwnerId, entry_ranges: &[(i64, i64)]) {
        let before = self.model.confirmed_before[&owner];
        for position in self.retained().filter(|position| Some(*position) <= before) {
            assert!(
                entry_ranges
                    .iter()
                    .any(|(ledger, last)| *ledger == position.ledger && position.entry <= *last),
                "confirmed entry {position} is not in {entry_ranges:?}"
            );
        }
    }

    fn retained(&self) -> impl Iterator<Item = Position> {
        let trimmed = self.model.trimmed;
        self.model
            .confirmed
            .keys()
            .copied()
            .filter(move |position| Some(*position) > trimmed)
    }

    /// The recovered cursor holds every confirmed record since the newest confirmed snapshot, or
    /// starts with a later snapshot, and holds only submitted records. Records that another owner
    /// confirmed meanwhile may be missing: the node has then changed, and this owner is fenced at
    /// its first write.
    fn check_cursor(&mut self, owner: OwnerId, found: Option<Vec<String>>) {
        let before = self.model.cursor_before[&owner].clone();
        let Some(found) = found else {
            assert!(before.is_empty(), "the cursor is gone");
            self.model.cursor_exists = !self.model.cursor_confirmed.is_empty();
            return;
        };
        let left = self.missing(&before, &found);
        assert!(
            left.is_empty(),
            "{left:?} were confirmed and are not in {found:?}"
        );
        self.model.cursor_exists = true;
        self.model.needs_snapshot = false;
        if self
            .missing(&self.model.cursor_confirmed, &found)
            .is_empty()
        {
            self.model.cursor_confirmed = found;
        }
    }

    /// Which of the confirmed records were not found.
    fn missing<'a>(&self, confirmed: &'a [String], found: &[String]) -> &'a [String] {
        let mut left = confirmed;
        for record in found {
            if left.first() == Some(record) {
                left = &left[1..];
            } else {
                let submitted = self.model.cursor_submitted.get(record);
                let is_snapshot =
                    submitted.unwrap_or_else(|| panic!("{record} was never submitted: {found:?}"));
                if *is_snapshot && found.first() == Some(record) {
                    left = &[];
                }
            }
        }
        left
    }

    /// Checks the invariants that hold after every step and every crash.
    fn check_stored(&self) {
        let Some(list) = self.fixture.stored_list() else {
            return;
        };
        let open = list.ledgers.iter().filter(|listed| {
            let ledger = self.fixture.storage.ledgers.get(&listed.ledger);
            listed.entries == 0 && ledger.is_some_and(|ledger| !ledger.sealed)
        });
        assert!(open.count() <= 1, "more than one ledger is open: {list:?}");
        for (position, body) in &self.model.confirmed {
            if Some(*position) <= self.model.trimmed {
                continue;
            }
            let listed = list
                .ledgers
                .iter()
                .find(|listed| listed.ledger == position.ledger);
            let listed =
                listed.unwrap_or_else(|| panic!("ledger of {position} is not listed: {list:?}"));
            assert!(
                listed.entries == 0 || position.entry < listed.entries,
                "{position} is past the end"
            );
            let ledger = &self.fixture.storage.ledgers[&position.ledger];
            assert_eq!(&ledger.entries[position.entry as usize], body);
        }
    }

    /// Stops injecting faults, then checks that the owner can append and read all confirmed
    /// entries.
    fn finish(&mut self) {
        self.fixture.storage.faults = Faults::default();
        for _ in 0..200 {
            if self.usable && self.owner.is_some() {
                break;
            }
            if self.owner.is_none() {
                self.owner = Some(self.open());
                self.usable = false;
            }
            self.fixture.settle();
            self.fixture.advance_time(2_000);
            self.handle_replies();
        }
        let owner = self.owner.expect("the log has an owner");
        assert!(self.usable, "the log opens on healthy storage");
        let before = self.model.confirmed.len();
        for _ in 0..20 {
            self.append();
            self.fixture.settle();
            self.handle_replies();
        }
        if self.owner == Some(owner) {
            assert!(
                self.model.confirmed.len() > before,
                "appends succeed on healthy storage"
            );
            let entries: BTreeMap<Position, Bytes> =
                self.fixture.entries(owner).into_iter().collect();
            for position in self.retained() {
                assert_eq!(entries.get(&position), self.model.confirmed.get(&position));
            }
        }
    }
}

#[test]
fn no_confirmed_data_is_lost_under_faults() {
    let mut lost = 0;
    let mut confirmed = 0;
    for seed in 0..1800 {
        let mut scenario = Scenario::new(seed);
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| scenario.run()));
        if let Err(panic) = outcome {
            eprintln!("seed {seed}");
            std::panic::resume_unwind(panic);
        }
        lost += scenario.model.lost;
        confirmed += scenario.model.confirmed.len();
    }
    assert!(
        lost > 500 && confirmed > 50_000,
        "{lost} lost, {confirmed} confirmed: too few for a meaningful test"
    );
}
