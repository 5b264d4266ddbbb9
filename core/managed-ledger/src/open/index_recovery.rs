//! Continues the message index after a ledger that its writer did not seal. See `crate::entry_metadata`.

use super::OpeningStep;
use crate::context::{Caller, Effect};
use crate::state_machine::ManagedLedger;
use crate::store::{StoreError, is_data_lost};
use bytes::Bytes;
use hulse_model::Now;
use hulse_model::ledger::{LedgerError, LedgerRequest};
use hulse_pulsar_wire::entry::broker_entry_metadata;

/// More messages than a ledger holds. If its last entry is lost, skipping these keeps indexes rising.
const UNKNOWN_MESSAGES: u64 = 1 << 40;

impl ManagedLedger {
    pub(super) fn read_last_entry(
        &mut self,
        now: Now,
        (ledger, last): (i64, i64),
        effects: &mut Vec<Effect>,
    ) {
        let call_id = self.call(now, &Caller::Log, effects, |op_id| LedgerRequest::Read {
            op_id,
            ledger,
            first: last,
            last,
            bytes_max: 1,
        });
        if let Some(OpeningStep::Ledgers(pending)) = self.opening_step() {
            pending.insert(call_id, ledger);
        }
    }

    pub(super) fn on_last_entry_read(
        &mut self,
        now: Now,
        at: (i64, i64),
        result: Result<Vec<Bytes>, LedgerError>,
        effects: &mut Vec<Effect>,
    ) {
        let next = match result.as_deref() {
            Ok([body, ..]) => broker_entry_metadata(body)
                .index
                .map(|it| it.saturating_add(1)),
            Err(error) if !is_data_lost(error) => {
                return match self.may_retry() {
                    true => self.read_last_entry(now, at, effects),
                    false => self.fail_to_open(error.to_log_error(self.topic.as_str()), effects),
                };
            }
            _ => self
                .list
                .next_index
                .map(|it| it.saturating_add(UNKNOWN_MESSAGES)),
        };
        self.list.next_index = self.list.next_index.max(next);
        self.claim_if_recovered(now, effects);
    }
}
