//! Recognises a send that its open transaction has already stored, so that a commit delivers it once.
//!
//! Expectation: a client resends the same bytes, and only after its producer has reconnected. Any other
//! entry is another message, even if it has the same sequence id.
//!
//! Nothing of this is stored, because the log keeps all open entries. If a transaction sends again
//! after a load or a failed append, its entries are read first.

use super::Buffer;
use super::replay::transaction_of;
use crate::Host;
use crate::records::POLICY;
use hulse_checkpoint::RangeReader;
use hulse_cursor::{EntryRanges, PositionSet};
use hulse_events::log::OpId;
use hulse_events::transactions::TxnId;
use hulse_events::{LogError, StoredEntry};
use hulse_model::{Instant, Position};
use hulse_pulsar_wire::checksum::crc32c;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

/// Beyond this many in a topic, the largest transactions forget the older half of their sends.
const SENDS_MAX: usize = 1_000_000;

/// The most entries in [`LatestSends`].
const LATEST_SENDS_MAX: usize = 1000;

/// Identifies an entry within its transaction. Older entries come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint {
    published_ms: u64,
    sequence_id: u64,
    hash: u64,
}

impl Fingerprint {
    /// `None` for a chunk: the index of chunked messages recognises those, and knows when an
    /// abandoned message must begin again.
    #[must_use]
    pub fn of(entry: &[u8]) -> Option<Fingerprint> {
        let headers = EntryHeaders::parse(entry).ok()?;
        let metadata = peek(headers.metadata).ok()?;
        if metadata.is_chunk() {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(headers.metadata);
        hasher.write_u32(crc32c(headers.payload));
        Some(Fingerprint {
            published_ms: metadata.publish_time_ms,
            sequence_id: metadata.sequence_id,
            hash: hasher.finish(),
        })
    }
}

/// What a producer has sent since it connected, as far as its next entry could be the same: the
/// latest entries with one publish time and sequence id.
#[derive(Debug)]
pub struct LatestSends {
    sends: Vec<(TxnId, Fingerprint)>,
    /// The library may send one entry twice on this connection.
    may_be_doubled: bool,
}

impl LatestSends {
    /// With `may_be_doubled`, the first repeat is the library's, unless the application has already
    /// given two different entries one sequence id.
    #[must_use]
    pub fn new(may_be_doubled: bool) -> LatestSends {
        LatestSends {
            sends: Vec::new(),
            may_be_doubled,
        }
    }

    /// Notes a send. Returns whether the application has just sent an identical message, so that this
    /// one is no resend.
    pub fn repeats(&mut self, id: TxnId, send: Fingerprint) -> bool {
        if self.sends.contains(&(id, send)) {
            return !std::mem::take(&mut self.may_be_doubled);
        }
        if let Some(&(_, last)) = self.sends.last() {
            let has_same_id = last.sequence_id == send.sequence_id;
            self.may_be_doubled &= !has_same_id;
            if !has_same_id || last.published_ms != send.published_ms {
                self.sends.clear();
            }
        }
        if self.sends.len() == LATEST_SENDS_MAX {
            self.sends.remove(0);
        }
        self.sends.push((id, send));
        false
    }
}

/// The entries of the open transactions, including those that are being appended.
#[derive(Debug, Default)]
pub(super) struct Sends {
    by_transaction: BTreeMap<TxnId, BTreeSet<Fingerprint>>,
    count: usize,
    scan: Option<Box<Scan>>,
}

/// One pass over the entries of all transactions whose sends were not known when it began.
#[derive(Debug)]
struct Scan {
    transactions: BTreeSet<TxnId>,
    unread: PositionSet,
    until: Position,
    reader: RangeReader,
    has_failed: bool,
}

impl Sends {
    fn insert(&mut self, id: TxnId, send: Fingerprint) {
        if let Some(sends) = self.by_transaction.get_mut(&id) {
            self.count += usize::from(sends.insert(send));
        }
        if self.count > SENDS_MAX {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let average = self.count / self.by_transaction.len();
        for sends in self.by_transaction.values_mut() {
            if sends.len() >= average
                && let Some(&middle) = sends.iter().nth(sends.len() / 2)
            {
                self.count -= sends.len() / 2;
                *sends = sends.split_off(&middle);
            }
        }
    }

    pub fn remove(&mut self, id: TxnId) {
        self.count -= self
            .by_transaction
            .remove(&id)
            .map_or(0, |sends| sends.len());
        if let Some(scan) = &mut self.scan {
            scan.transactions.remove(&id);
        }
    }

    pub fn read_next(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        if let Some(scan) = &mut self.scan
            && let Some(run) = scan.unread.runs().next()
        {
            let after = Position::new(run.ledger, run.first).before();
            scan.reader.read(after, scan.until, ranges, host);
        }
    }

    pub fn awaits_read(&self, op_id: OpId) -> bool {
        self.scan
            .as_ref()
            .is_some_and(|scan| scan.reader.awaits(op_id))
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.scan.as_ref()?.reader.retry_at()
    }
}

impl Buffer {
    /// Returns whether [`Self::is_resend`] can judge the sends of this transaction. Otherwise starts to
    /// read its entries; ask again when [`Self::on_sends_read`] says so.
    pub fn prepare_sends(&mut self, id: TxnId) -> bool {
        if self.sends.by_transaction.contains_key(&id) {
            let scan = self.sends.scan.as_ref();
            return scan.is_none_or(|scan| !scan.transactions.contains(&id));
        }
        if self.entries.first_of(id).is_none() {
            self.sends.by_transaction.insert(id, BTreeSet::new());
            return true;
        }
        if self.sends.scan.is_none() {
            self.start_scan();
        }
        false
    }

    fn start_scan(&mut self) {
        let (mut transactions, mut unread) = (BTreeSet::new(), PositionSet::default());
        for (id, positions) in self.entries.open_positions() {
            if !self.sends.by_transaction.contains_key(&id) {
                transactions.insert(id);
                unread.merge(positions);
            }
        }
        let Some(last) = unread.runs().last() else {
            return;
        };
        for id in &transactions {
            self.sends.by_transaction.insert(*id, BTreeSet::new());
        }
        self.sends.scan = Some(Box::new(Scan {
            transactions,
            unread,
            until: Position::new(last.ledger, last.last),
            reader: RangeReader::Ready,
            has_failed: false,
        }));
    }

    /// Handles a read that is not the replay's. Returns whether it was the last.
    pub fn on_sends_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        host: &mut impl Host,
    ) -> bool {
        let Some(mut scan) = self.sends.scan.take() else {
            return false;
        };
        match result {
            Ok(entries) => {
                for entry in &entries {
                    if let Some(id) = transaction_of(entry)
                        && let Some(send) = Fingerprint::of(&entry.body)
                    {
                        self.sends.insert(id, send);
                    }
                }
                let positions = entries.iter().map(|entry| &entry.position).chain(damaged);
                scan.unread
                    .remove_to(*positions.max().unwrap_or(&scan.until));
                scan.reader = RangeReader::Ready;
            }
            Err(error) => {
                if !scan.has_failed {
                    host.warn(format!("sends in open transactions wait, because their earlier entries cannot be read: {error}"));
                }
                scan.has_failed = true;
                scan.reader = RangeReader::RetryAt(host.time().instant.after(POLICY.retry_after));
            }
        }
        let is_done = scan.unread.is_empty() || scan.transactions.is_empty();
        if !is_done {
            self.sends.scan = Some(scan);
        }
        is_done
    }

    /// Whether the transaction has stored this entry, or is appending it.
    #[must_use]
    pub fn is_resend(&self, id: TxnId, send: Fingerprint) -> bool {
        self.sends
            .by_transaction
            .get(&id)
            .is_some_and(|sends| sends.contains(&send))
    }

    /// Call when an entry of a transaction is passed to the log.
    pub fn on_appending(&mut self, id: TxnId, send: Fingerprint) {
        self.sends.insert(id, send);
    }

    /// Call if that fails. No producer is admitted until all appends have completed, and the log then
    /// says which entries the transaction has.
    pub fn on_append_failed(&mut self, id: TxnId) {
        self.sends.remove(id);
    }
}
