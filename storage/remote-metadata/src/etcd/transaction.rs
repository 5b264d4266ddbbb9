//! Turns a change and its conditions into one etcd transaction.

use super::proto::compare::{Relation, Target};
use super::proto::request_op::Request;
use super::proto::{
    Compare, DeleteRangeRequest, KeyValue, PutRequest, PutResponse, RangeRequest, ResponseOp,
    TxnRequest, TxnResponse,
};
use super::{Connection, first_key_below, key, operation, stat};
use crate::change::{Change, Written};
use crate::connection::Failure;
use bytes::Bytes;
use hulse_metadata_store::api::check_expect;
use hulse_metadata_store::{Condition, Expect, KeyKind, MetadataError, Stat, path};
use hulse_model::WallTime;

impl Connection {
    pub async fn apply(&self, change: &Change) -> Result<Written, Failure> {
        let Change {
            path,
            expect,
            conditions,
            ..
        } = change;
        let Some((value, kind)) = &change.put else {
            let own = [
                Condition::Key(path.clone(), *expect),
                Condition::NoChildren(path.clone()),
            ];
            let conditions = [conditions.as_slice(), &own].concat();
            let mut transaction = guarded_by(&conditions);
            let delete = DeleteRangeRequest { key: key(path) };
            transaction.success = vec![operation(Request::DeleteRange(delete))];
            let response = self.deletions.run((transaction, path.clone())).await?;
            check(&conditions, &response)?;
            return Ok(None);
        };
        if *kind == KeyKind::SequenceNumber && conditions.is_empty() {
            let path = self.next_sequential(path).await?;
            return Ok(Some((path, Stat::created(WallTime(0), false))));
        }
        let lease = match kind.is_ephemeral() {
            true => self.lease.id(&self.channel, path).await?,
            false => 0,
        };
        let value = Some(value);
        if !kind.is_sequential() {
            let stat = self.put(path, *expect, conditions, value, lease).await?;
            return Ok(Some((path.clone(), stat)));
        }
        loop {
            let path = self.next_sequential(path).await?;
            let put = self.put(&path, Expect::Absent, conditions, value, lease);
            match put.await {
                Err(Failure::Rejected(MetadataError::BadVersion(taken, _))) if taken == path => {}
                result => return Ok(Some((path, result?))),
            }
        }
    }

    /// As in Pulsar, the counter is the version of the parent key. A transaction can raise that only
    /// once, so this request stays out of the batches, each of which it would end.
    async fn next_sequential(&self, path: &str) -> Result<String, Failure> {
        let parent = path::parent(path);
        let raise = PutRequest {
            key: key(parent),
            prev_kv: true,
            ignore_value: true,
            ignore_lease: true,
            ..PutRequest::default()
        };
        let number = match self.channel.call("KV/Put", parent, raise).await {
            Ok(PutResponse { prev_kv: Some(kv) }) => stat(&kv).version + 1,
            // The key does not exist yet, or this fails in the same way.
            Ok(_) | Err(Failure::Rejected(_)) => {
                let counter = self.put(parent, Expect::Anything, &[], None, 0);
                counter.await?.version
            }
            Err(failure) => return Err(failure),
        };
        Ok(path::sequential(path, number.unsigned_abs()))
    }

    /// An existing key keeps its lease, and also its value if `value` is `None`.
    async fn put(
        &self,
        path: &str,
        expect: Expect,
        conditions: &[Condition],
        value: Option<&Bytes>,
        lease: i64,
    ) -> Result<Stat, Failure> {
        let conditions = [conditions, &[Condition::Key(path.to_owned(), expect)]].concat();
        // Creation and update are different requests, so without an expectation they are tried in
        // turn. A nested transaction with both would hold the value twice and exceed etcd's limit.
        let mut exists = expect != Expect::Absent;
        loop {
            let put = PutRequest {
                key: key(path),
                value: value.cloned().unwrap_or_default(),
                lease: if exists { 0 } else { lease },
                ignore_value: exists && value.is_none(),
                ignore_lease: exists,
                prev_kv: false,
            };
            let mut transaction = guarded_by(&conditions);
            let relation = match exists {
                true => Relation::Greater,
                false => Relation::Equal,
            };
            let existence = compare(&lookup(path), relation, 0);
            (transaction.compare).extend((expect == Expect::Anything).then_some(existence));
            transaction.success = vec![
                operation(Request::Put(put)),
                operation(Request::Range(lookup(path))),
            ];
            let response = self.writes.run((transaction, path.to_owned())).await?;
            if response.succeeded {
                let written = response.responses.last().and_then(found).map(stat);
                return written.ok_or_else(|| {
                    Failure::Unavailable("the response lacks the written key".to_owned())
                });
            }
            check(&conditions, &response)?;
            exists = !exists;
        }
    }
}

/// Whether all comparisons of a transaction hold, by the responses to its `failure` list.
pub(super) fn holds(transaction: &TxnRequest, responses: &[ResponseOp]) -> bool {
    let version_of = |compared: &Compare| {
        let mut reads = transaction.failure.iter().zip(responses);
        let (_, response) = reads.find(|(read, _)| {
            matches!(&read.request, Some(Request::Range(it))
                if (&it.key, &it.range_end) == (&compared.key, &compared.range_end))
        })?;
        Some(found(response).map_or(0, |kv| kv.version))
    };
    transaction
        .compare
        .iter()
        .all(|it| match (version_of(it), it.target, it.relation()) {
            (Some(found), Some(Target::Version(wanted)), Relation::Equal) => found == wanted,
            (Some(found), Some(Target::Version(wanted)), Relation::Greater) => found > wanted,
            _ => false,
        })
}

/// A transaction that compares the conditions and, if one is not met, reads what each refers to.
fn guarded_by(conditions: &[Condition]) -> TxnRequest {
    let mut transaction = TxnRequest::default();
    for condition in conditions {
        let (range, version) = match condition {
            Condition::NoChildren(path) => (first_key_below(path), Some(0)),
            Condition::Key(path, Expect::Anything) => (lookup(path), None),
            Condition::Key(path, Expect::Absent) => (lookup(path), Some(0)),
            // No key has a negative version.
            Condition::Key(path, Expect::Version(..0)) => (lookup(path), Some(-1)),
            Condition::Key(path, Expect::Version(version)) => {
                (lookup(path), Some(version.saturating_add(1)))
            }
        };
        let comparison = version.map(|version| compare(&range, Relation::Equal, version));
        transaction.compare.extend(comparison);
        transaction.failure.push(operation(Request::Range(range)));
    }
    transaction
}

/// Names the first unmet condition of a transaction that was built by [`guarded_by`].
fn check(conditions: &[Condition], response: &TxnResponse) -> Result<(), MetadataError> {
    if response.succeeded {
        return Ok(());
    }
    for (condition, response) in conditions.iter().zip(&response.responses) {
        match (condition, found(response)) {
            (Condition::Key(path, expect), kv) => {
                check_expect(path, *expect, kv.map(|kv| stat(kv).version))?;
            }
            (Condition::NoChildren(path), Some(_)) => {
                return Err(MetadataError::NotEmpty(path.clone()));
            }
            (Condition::NoChildren(_), None) => {}
        }
    }
    Ok(())
}

fn lookup(path: &str) -> RangeRequest {
    RangeRequest {
        key: key(path),
        keys_only: true,
        ..RangeRequest::default()
    }
}

fn compare(range: &RangeRequest, relation: Relation, version: i64) -> Compare {
    Compare {
        relation: relation.into(),
        key: range.key.clone(),
        range_end: range.range_end.clone(),
        target: Some(Target::Version(version)),
    }
}

fn found(response: &ResponseOp) -> Option<&KeyValue> {
    response.range.as_ref()?.kvs.first()
}
