//! The sequence ids that transactions have used and not committed.
//!
//! A producer's highest id makes every lower one a duplicate. That is wrong for the ids of an aborted
//! transaction, and not known yet for those of an open one. So an entry of a transaction *claims* its
//! ids, until the log has the transaction's commit or another entry takes them. The claims are thus
//! derived from the log alone; the transaction buffer says whether their holder is still open.
//!
//! A snapshot has each producer's claims as one more name, which older versions take for an inactive
//! producer:
//!
//! ```text
//! \0hulse.claims\0 <claim> <claim> ... \0 <producer name>
//! claim: <first id>,<last id>[,<coordinator>,<sequence of the transaction>]
//! ```

use super::highest;
use super::skipped::IdOrder;
use hulse_events::Publish;
use hulse_events::transactions::TxnId;
use hulse_transactions::SendState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NAME_PREFIX: &str = "\0hulse.claims\0";

/// The most claims of a topic, besides one for each producer. The lowest are then joined.
const CLAIMS_MAX: usize = 4096;

/// The sequence ids of an entry that makes or takes a claim, or may be out of order.
#[derive(Debug)]
pub(crate) struct IdUse {
    pub name: Arc<str>,
    pub first: i64,
    pub last: i64,
    pub transaction: Option<TxnId>,
    pub(super) order: IdOrder,
}

impl IdUse {
    pub(super) fn of(name: Arc<str>, publish: &Publish, order: IdOrder) -> IdUse {
        IdUse {
            name,
            first: publish.sequence_id as i64,
            last: highest(publish.sequence_id, publish.highest_sequence_id),
            transaction: publish.transaction.as_ref().map(|using| using.id),
            order,
        }
    }
}

/// What a send is if its first id does not exceed its producer's highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reuse {
    Duplicate,
    /// All its ids are aborted or new.
    Free,
    /// This other transaction is open, and has one of its ids.
    Held(TxnId),
    /// Only some of its ids are known to be free.
    Uncertain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Claim {
    first: i64,
    last: i64,
    /// `None` for claims that were joined, with the used ids between them.
    holder: Option<TxnId>,
}

/// The claims of each producer name, disjoint and in order.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Claims {
    by_name: BTreeMap<Arc<str>, Vec<Claim>>,
    count: usize,
}

/// The indexes of the claims that have any id from `first` to `last`.
fn overlapping(claims: &[Claim], first: i64, last: i64) -> std::ops::Range<usize> {
    claims.partition_point(|claim| claim.last < first)
        ..claims.partition_point(|claim| claim.first <= last)
}

impl Claims {
    /// Judges a send by the stored entries. Its producer has used no id above `highest`.
    pub fn check(
        &self,
        send: &IdUse,
        highest: i64,
        state_of: impl Fn(TxnId) -> SendState,
    ) -> Reuse {
        let claims = self.by_name.get(&send.name).map_or(&[][..], Vec::as_slice);
        let last = send.last.min(highest).max(send.first);
        let mut free = 0;
        for claim in &claims[overlapping(claims, send.first, last)] {
            let Some(holder) = claim.holder else {
                return Reuse::Uncertain;
            };
            match state_of(holder) {
                SendState::Open if send.transaction != Some(holder) => return Reuse::Held(holder),
                SendState::Open | SendState::Committed => {}
                SendState::Gone => {
                    free += id_count(claim.first.max(send.first), claim.last.min(last))
                }
            }
        }
        if free == 0 {
            Reuse::Duplicate
        } else if free == id_count(send.first, last) {
            Reuse::Free
        } else {
            Reuse::Uncertain
        }
    }

    /// Records a stored entry, before which its producer's highest id was `highest`.
    pub fn record(&mut self, stored: &IdUse, highest: Option<i64>) {
        // Ids that the producer has left out share the entry's fate, so that a transaction needs only
        // one claim, and its messages can be sent again in other batches.
        let first = highest.map_or(stored.first, |highest| {
            stored.first.min(highest.saturating_add(1))
        });
        let last = stored.last;
        let claims = self.by_name.entry(Arc::clone(&stored.name)).or_default();
        self.count -= claims.len();

        // The neighbours are included, because those of the same transaction become one claim with it.
        let touched = overlapping(claims, first.saturating_sub(1), last.saturating_add(1));
        let mut own = Claim {
            first,
            last,
            holder: stored.transaction,
        };
        let (mut before, mut after) = (None, None);
        for &claim in &claims[touched.clone()] {
            if claim.holder.is_some() && claim.holder == own.holder {
                own.first = own.first.min(claim.first);
                own.last = own.last.max(claim.last);
                continue;
            }
            if claim.first < first {
                before = Some(Claim {
                    last: first - 1,
                    ..claim
                });
            }
            if claim.last > last {
                after = Some(Claim {
                    first: last + 1,
                    ..claim
                });
            }
        }
        let own = stored.transaction.is_some().then_some(own);
        claims.splice(touched, [before, own, after].into_iter().flatten());

        self.count += claims.len();
        if claims.is_empty() {
            self.by_name.remove(&stored.name);
        }
        if self.count > CLAIMS_MAX + self.by_name.len() {
            self.join_lowest();
        }
    }

    /// Joins the lower half of the claims of the producer that has the most.
    fn join_lowest(&mut self) {
        if let Some(claims) = self.by_name.values_mut().max_by_key(|claims| claims.len()) {
            let middle = claims.len() / 2;
            claims[middle].first = claims[0].first;
            claims[middle].holder = None;
            claims.drain(..middle);
            self.count -= middle;
        }
    }

    /// Call when the log has these commits.
    pub fn remove_committed(&mut self, committed: &BTreeSet<TxnId>) {
        for claims in self.by_name.values_mut() {
            claims.retain(|claim| claim.holder.is_none_or(|id| !committed.contains(&id)));
        }
        self.retain_producers(|_| true);
    }

    pub fn retain_producers(&mut self, is_known: impl Fn(&str) -> bool) {
        self.by_name
            .retain(|name, claims| !claims.is_empty() && is_known(name));
        self.count = self.by_name.values().map(Vec::len).sum();
    }

    /// Whether a snapshot would read this name as claims.
    pub fn is_encoded(name: &str) -> bool {
        name.starts_with(NAME_PREFIX)
    }

    /// The names to add to a snapshot.
    pub fn encode(&self) -> impl Iterator<Item = String> {
        self.by_name.iter().map(|(name, claims)| {
            let claims = Vec::from_iter(claims.iter().map(Claim::encode)).join(" ");
            format!("{NAME_PREFIX}{claims}\0{name}")
        })
    }

    /// Takes one of those names, unless it is malformed.
    pub fn restore(&mut self, encoded: &str) {
        let parts = encoded
            .strip_prefix(NAME_PREFIX)
            .and_then(|rest| rest.split_once('\0'));
        if let Some((claims, name)) = parts
            && let Some(claims) = claims
                .split(' ')
                .map(Claim::decode)
                .collect::<Option<Vec<_>>>()
            && claims.is_sorted_by(|one, next| one.last < next.first)
        {
            self.count += claims.len();
            self.count -= self
                .by_name
                .insert(name.into(), claims)
                .map_or(0, |replaced| replaced.len());
        }
    }
}

impl Claim {
    fn encode(&self) -> String {
        let Claim {
            first,
            last,
            holder,
        } = self;
        match holder {
            Some(id) => format!("{first},{last},{},{}", id.coordinator, id.sequence),
            None => format!("{first},{last}"),
        }
    }

    fn decode(text: &str) -> Option<Claim> {
        let mut numbers = text.split(',');
        let first = numbers.next()?.parse().ok()?;
        let last = numbers.next()?.parse().ok()?;
        let holder = match numbers.next() {
            Some(coordinator) => Some(TxnId {
                coordinator: coordinator.parse().ok()?,
                sequence: numbers.next()?.parse().ok()?,
            }),
            None => None,
        };
        (first <= last).then_some(Claim {
            first,
            last,
            holder,
        })
    }
}

fn id_count(first: i64, last: i64) -> i128 {
    i128::from(last) - i128::from(first) + 1
}

#[cfg(test)]
mod tests;
