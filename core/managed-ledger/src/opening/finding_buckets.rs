//! The end of opening a log: what lies in its buckets. `crate::buckets` writes them.

use super::{Opening, OpeningStep};
use crate::machine::{ManagedLedger, Phase};
use crate::storage::{Call, Fault};
use crate::turn::{Effect, Owner};
use bytes::Bytes;
use hulse_events::log::SavedBucket;
use hulse_model::Now;
use std::collections::BTreeMap;

impl ManagedLedger {
    /// The cursors are there; then the last block of each bucket, which says what is in it.
    pub(super) fn find_buckets(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let whole: Vec<(i64, u32)> = self.buckets.whole().collect();
        if whole.is_empty() {
            return self.opened(now, effects);
        }
        self.go_on(OpeningStep::Buckets(BTreeMap::new()));
        for bucket in whole {
            self.find_bucket(now, bucket, effects);
        }
    }

    fn find_bucket(&mut self, now: Now, bucket: (i64, u32), effects: &mut Vec<Effect>) {
        let last = i64::from(bucket.1) - 1;
        let tag = self.call(now, &Owner::Log, effects, |tag| Call::ReadLedger {
            tag,
            ledger: bucket.0,
            first: last,
            last,
            bytes_max: 1,
        });
        if let Phase::Opening(Opening {
            step: OpeningStep::Buckets(asked),
            ..
        }) = &mut self.phase
        {
            asked.insert(tag, bucket);
        }
    }

    /// One that is damaged is given up: what it knew can be found out again.
    pub(super) fn bucket_found(
        &mut self,
        now: Now,
        bucket: (i64, u32),
        result: Result<Vec<Bytes>, Fault>,
        effects: &mut Vec<Effect>,
    ) {
        let last = match result {
            Ok(blocks) => blocks.into_iter().next(),
            Err(Fault::Missing(_) | Fault::Damaged(_)) => None,
            Err(_) if self.may_retry() => return self.find_bucket(now, bucket, effects),
            // The disk cannot read it, now or ever: the messages count, not what is known of them.
            Err(Fault::Unsure(_) | Fault::Io(_)) => None,
            Err(fault) => {
                return self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects);
            }
        };
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let (bucket, blocks) = bucket;
        let is_last = matches!(&opening.step, OpeningStep::Buckets(asked) if asked.is_empty());
        match last {
            Some(last) => opening.buckets.push(SavedBucket {
                bucket,
                blocks,
                last,
            }),
            None => self.give_up_bucket(bucket),
        }
        if is_last {
            self.opened(now, effects);
        }
    }
}
