//! Broker entry metadata (PIP-70): the time at which the broker took an entry, and the index of its
//! last message.
//!
//! Indexes count a log's messages without gaps. The ledger list has the count up to the current
//! ledger; after a crash, the last entry of the recovered ledger has it.

use crate::rollover::CurrentLedger;
use crate::state_machine::ManagedLedger;
use bytes::Bytes;
use hulse_model::Now;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::with_broker_entry_metadata;
use hulse_pulsar_wire::proto::BrokerEntryMetadata;

/// What is added to each entry: `brokerEntryMetadataInterceptors`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryMetadata {
    /// `AppendBrokerTimestampMetadataInterceptor`.
    pub has_timestamp: bool,
    /// `AppendIndexMetadataInterceptor`.
    pub has_index: bool,
}

impl EntryMetadata {
    pub(crate) fn is_enabled(self) -> bool {
        self.has_timestamp || self.has_index
    }
}

impl ManagedLedger {
    /// Adds the configured metadata to the body of the `Append` that is handled next.
    #[inline]
    pub fn add_entry_metadata(&mut self, now: Now, body: &mut Bytes, messages: u32) {
        let wanted = self.settings.entry_metadata;
        if !wanted.is_enabled() {
            return;
        }
        // A failure ends all pending appends, whose indexes are then used again.
        let current = self.current.as_ref();
        if self.queued_appends.is_empty() && !current.is_some_and(CurrentLedger::has_pending) {
            self.next_index =
                self.list.next_index.unwrap_or(0) + current.map_or(0, CurrentLedger::messages);
        }
        // As in Pulsar, markers and chunks take an index too.
        self.next_index += u64::from(messages.max(1));
        let metadata = BrokerEntryMetadata {
            broker_timestamp: wanted.has_timestamp.then_some(now.wall.0),
            index: wanted.has_index.then(|| self.next_index.saturating_sub(1)),
        };
        *body = with_broker_entry_metadata(&metadata.encode_to_vec(), body);
    }
}
