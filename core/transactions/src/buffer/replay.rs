//! Reads the entries after a buffer's last record, and hides aborted ones from other reads.

use super::Buffer;
use super::outcomes::{Outcomes, Summary};
use crate::Host;
use hulse_cursor::EntryRanges;
use hulse_events::log::OpId;
use hulse_events::transactions::TxnId;
use hulse_events::{LogError, StoredEntry};
use hulse_model::Position;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::{MarkerType, MessageMetadata};

/// A replay that replaces the records.
#[derive(Debug)]
pub(super) struct Rebuild {
    /// What the records say, if the replay has started before them.
    pub recorded: Option<Summary>,
    /// Lost records may be an older version's, which were the only ones with the commits.
    pub may_lack_commits: bool,
}

impl Buffer {
    /// Whether this read is the buffer's.
    #[must_use]
    pub fn awaits_read(&self, op_id: OpId) -> bool {
        self.checkpoint.awaits_read(op_id) || self.sends.awaits_read(op_id)
    }

    /// Handles the result of the replay's read.
    ///
    /// # Errors
    ///
    /// It failed and will be repeated.
    pub fn on_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        skip_damaged: bool,
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<(), String> {
        let cause = match self.checkpoint.on_read(result, damaged, ranges, host) {
            Err(error) => error.to_string(),
            Ok(replayed) => {
                for entry in &replayed.entries {
                    self.replay_entry(entry, ranges);
                }
                for position in damaged {
                    host.warn(format!("entry {position} is damaged and counts as aborted"));
                    self.entries.add_damaged(*position);
                }
                if self.is_replaying() || self.finish_rebuild(skip_damaged, ranges) {
                    self.has_replay_failed = false;
                    self.save_later(host);
                    return Ok(());
                }
                self.checkpoint.read_again_later(host);
                "an older version has kept their outcomes in a ledger that is lost. To go on, and treat \
                 transactions with an unknown outcome as aborted, set autoSkipNonRecoverableData=true".to_owned()
            }
        };
        let text = format!("transactions cannot be recovered: {cause}");
        if !self.has_replay_failed {
            host.warn(text.clone());
        }
        self.has_replay_failed = true;
        Err(text)
    }

    fn replay_entry(&mut self, entry: &StoredEntry, ranges: &EntryRanges) {
        self.entries.add(entry.position, transaction_of(entry));
        if let Some(outcomes) = Outcomes::decode(&entry.body) {
            self.entries.replay(outcomes, ranges);
            self.rebuild
                .iter_mut()
                .for_each(|it| it.may_lack_commits = false);
        }
    }

    /// Returns false if that could drop committed entries.
    fn finish_rebuild(&mut self, skip_lost: bool, ranges: &EntryRanges) -> bool {
        let Some(rebuild) = &mut self.rebuild else {
            return true;
        };
        let summary = rebuild.recorded.take();
        self.entries.replay(
            Outcomes {
                summary,
                ..Outcomes::default()
            },
            ranges,
        );
        if rebuild.may_lack_commits && self.entries.open().len() > 0 && !skip_lost {
            return false;
        }
        self.rebuild = None;
        self.checkpoint.request_reset();
        true
    }

    /// Replaces aborted entries by empty markers, which every reader skips. The outcome of an entry
    /// that was trimmed during the read is no longer known, so it is replaced too.
    pub fn mask_aborted(&self, entries: &mut [StoredEntry], ranges: &EntryRanges) {
        let (mut marker, start) = (None, ranges.start());
        for entry in entries {
            let is_forgotten = entry.position <= start && transaction_of(entry).is_some();
            if is_forgotten || self.aborted().contains(entry.position) {
                entry.body = marker.get_or_insert_with(abort_marker).clone();
            }
        }
    }
}

/// An empty entry that every reader skips.
#[must_use]
pub fn abort_marker() -> bytes::Bytes {
    let metadata = MessageMetadata {
        producer_name: Some(String::new()),
        sequence_id: Some(0),
        publish_time: Some(0),
        marker_type: Some(MarkerType::TxnAbort as i32),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &[])
}

pub(super) fn transaction_of(entry: &StoredEntry) -> Option<TxnId> {
    let metadata = peek(EntryHeaders::parse(&entry.body).ok()?.metadata).ok()?;
    TxnId::from_wire(metadata.txnid_most_bits, metadata.txnid_least_bits)
}
