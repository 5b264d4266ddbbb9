//! The last step of an open: recovers the buckets written by `crate::buckets`.

use super::OpeningStep;
use crate::context::{Caller, Effect};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::{StoreError, is_data_lost};
use bytes::Bytes;
use hulse_events::log::SavedBucket;
use hulse_model::Now;
use hulse_model::ledger::{LedgerError, LedgerRequest};
use std::collections::BTreeMap;

impl ManagedLedger {
    /// Reads the last block of each bucket, which describes its contents.
    pub(super) fn recover_buckets(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let complete: Vec<(i64, u32)> = self.buckets.complete().collect();
        if complete.is_empty() {
            return self.finish_open(now, effects);
        }
        self.set_opening_step(OpeningStep::Buckets(BTreeMap::new()));
        for bucket in complete {
            self.recover_bucket(now, bucket, effects);
        }
    }

    fn recover_bucket(&mut self, now: Now, bucket: (i64, u32), effects: &mut Vec<Effect>) {
        let last = i64::from(bucket.1) - 1;
        let call_id = self.call(now, &Caller::Log, effects, |op_id| LedgerRequest::Read {
            op_id,
            ledger: bucket.0,
            first: last,
            last,
            bytes_max: 1,
        });
        if let Some(OpeningStep::Buckets(pending)) = self.opening_step() {
            pending.insert(call_id, bucket);
        }
    }

    /// Discards a damaged bucket: the index can be rebuilt from the entries.
    pub(super) fn on_bucket_read(
        &mut self,
        now: Now,
        bucket: (i64, u32),
        result: Result<Vec<Bytes>, LedgerError>,
        effects: &mut Vec<Effect>,
    ) {
        let last = match result {
            Ok(blocks) => blocks.into_iter().next(),
            Err(error) if is_data_lost(&error) => None,
            Err(_) if self.may_retry() => return self.recover_bucket(now, bucket, effects),
            // An unreadable index, even a temporarily unreadable one, must not make the messages
            // unavailable.
            Err(LedgerError::Timeout(_) | LedgerError::Io(_) | LedgerError::NoIntactCopy(..)) => {
                None
            }
            Err(error) => {
                return self.fail_to_open(error.to_log_error(self.topic.as_str()), effects);
            }
        };
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let (bucket, blocks) = bucket;
        let is_last = matches!(&opening.step, OpeningStep::Buckets(pending) if pending.is_empty());
        match last {
            Some(last) => opening.buckets.push(SavedBucket {
                bucket,
                blocks,
                last,
            }),
            None => self.discard_bucket(bucket),
        }
        if is_last {
            self.finish_open(now, effects);
        }
    }
}
