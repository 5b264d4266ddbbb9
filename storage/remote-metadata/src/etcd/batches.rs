//! Joins transactions into one.
//!
//! The joined transaction has all their comparisons, so it applies all of them or none, and each
//! change keeps its conditions. Nested transactions would be independent of each other, but etcd
//! does not count their writes against its quota.

use super::channel::{Channel, FULL};
use super::proto::request_op::Request;
use super::proto::{RangeRequest, TxnRequest, TxnResponse};
use super::transaction::holds;
use crate::batcher::Sender;
use crate::connection::Failure;
use bytes::Bytes;
use hulse_metadata_store::MetadataError;
use prost::Message;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

/// A transaction whose `failure` list reads everything that it compares or writes, and the path
/// that its errors name.
pub(super) type Transaction = (TxnRequest, String);

pub(super) struct Transactions(pub Rc<Channel>);

impl Sender for Transactions {
    type Request = Transaction;
    type Response = Result<TxnResponse, Failure>;
    type Footprint = Footprint;

    fn size((request, _): &Transaction) -> (usize, usize) {
        let lists = [
            request.compare.len(),
            request.success.len(),
            request.failure.len(),
        ];
        (lists.into_iter().fold(0, usize::max), request.encoded_len())
    }

    /// All comparisons are made before the first write.
    fn admit(batch: &mut Footprint, (part, _): &Transaction) -> bool {
        let written = part.success.iter().filter_map(|it| match &it.request {
            Some(Request::Put(put)) => Some(&put.key),
            Some(Request::DeleteRange(delete)) => Some(&delete.key),
            _ => None,
        });
        let read = part.failure.iter().filter_map(|it| match &it.request {
            Some(Request::Range(range)) => Some(range),
            _ => None,
        });
        if written.clone().any(|it| batch.reads(it)) || read.clone().any(|it| batch.writes(it)) {
            return false;
        }
        batch.written.extend(written.cloned());
        for RangeRequest { key, range_end, .. } in read {
            match range_end.is_empty() {
                true => _ = batch.read_keys.insert(key.clone()),
                false => batch.read_ranges.push(key.clone()..range_end.clone()),
            }
        }
        true
    }

    async fn send(&self, batch: &[Rc<Transaction>]) -> Vec<Option<Self::Response>> {
        let mut joined = TxnRequest::default();
        for (part, _) in batch.iter().map(|it| &**it) {
            joined.compare.extend_from_slice(&part.compare);
            joined.success.extend_from_slice(&part.success);
            joined.failure.extend_from_slice(&part.failure);
        }
        // Many parts have the same conditions, such as a bundle's lease.
        joined.compare.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        joined.compare.dedup();
        let is_alone = batch.len() == 1;
        let response: TxnResponse = match self.0.call("KV/Txn", "/", joined).await {
            Ok(response) => response,
            Err(failure) => {
                let for_part = |part: &Rc<Transaction>| match &failure {
                    // Nothing was applied, and the cause may be one part or the batch's size.
                    Failure::Rejected(MetadataError::Io(_, reason)) => (is_alone || reason == FULL)
                        .then(|| Err(MetadataError::Io(part.1.clone(), reason.clone()).into())),
                    other => Some(Err(other.clone())),
                };
                return batch.iter().map(for_part).collect();
            }
        };
        let (succeeded, mut all) = (response.succeeded, response.responses.into_iter());
        let split = |part: &Rc<Transaction>| {
            let (part, _) = &**part;
            let count = if succeeded {
                &part.success
            } else {
                &part.failure
            }
            .len();
            let responses = Vec::from_iter(all.by_ref().take(count));
            if responses.len() < count {
                return Some(Err(Failure::Unavailable(
                    "the response is too short".to_owned(),
                )));
            }
            let is_own = succeeded || is_alone || !holds(part, &responses);
            is_own.then_some(Ok(TxnResponse {
                succeeded,
                responses,
            }))
        };
        batch.iter().map(split).collect()
    }
}

/// The keys that the transactions of a batch write and depend on.
#[derive(Default)]
pub(super) struct Footprint {
    written: BTreeSet<Bytes>,
    read_keys: BTreeSet<Bytes>,
    read_ranges: Vec<Range<Bytes>>,
}

impl Footprint {
    fn reads(&self, key: &Bytes) -> bool {
        self.read_keys.contains(key) || self.read_ranges.iter().any(|it| it.contains(key))
    }

    fn writes(&self, range: &RangeRequest) -> bool {
        let next = self.written.range::<Bytes, _>(&range.key..).next();
        next.is_some_and(|key| *key == range.key || *key < range.range_end)
    }
}
