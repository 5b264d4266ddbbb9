//! The acknowledgements of a partition that wait to be sent, and what a cumulative one stands for.

use super::unanswered::{Run, Unanswered};
use crate::transaction::Progress;
use hulse_model::Position;
use hulse_pulsar_wire::client::MessageId as AckId;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

#[derive(Default)]
pub(super) struct Acks {
    individual: Vec<AckId>,
    cumulative: Option<AckId>,
    /// Empty unless the subscription is ordered.
    pub unanswered: Unanswered,
    holders: Vec<Holder>,
}

/// A transaction with acks that may yet be aborted.
pub(super) struct Holder {
    transaction: Weak<Progress>,
    first: Position,
    /// Whether it has used the broker's cumulative ack, after which Apache Pulsar commits no other.
    pub is_cumulative: bool,
    claimed: BTreeSet<AckId>,
}

impl Acks {
    pub fn len(&self) -> usize {
        self.individual.len() + usize::from(self.cumulative.is_some())
    }

    pub fn add(&mut self, ids: impl Iterator<Item = AckId>) {
        let first = self.individual.len();
        self.individual.extend(ids);
        if !self.unanswered.is_empty() {
            self.individual[first..]
                .iter()
                .for_each(|id| self.unanswered.remove(*id));
        }
    }

    /// Acknowledges what was delivered up to `id`, whose entry has this serial. The broker's cumulative
    /// ack must end before `gap` and whatever else it would wrongly cover, so the messages from there on
    /// are acknowledged one by one.
    pub fn add_cumulative(&mut self, id: AckId, serial: Option<u64>, gap: Option<Position>) {
        self.forget_ended();
        let held = self.holders.iter().map(|it| it.first);
        let end = held.filter(|it| *it <= id.position).chain(gap).min();
        let mut taken = Vec::new();
        let is_plain = end.is_none() && self.unanswered.first_before(Position::LATEST).is_none();
        if let Some(serial) = serial {
            let keep = |run| taken.extend((!is_plain).then_some(run));
            self.unanswered.take_up_to(serial, id.batch, keep);
        }
        let end = end
            .into_iter()
            .chain(self.unanswered.first_before(id.position))
            .min();
        let first_single = end.unwrap_or(id.position.after());
        let ids = taken
            .iter()
            .filter(|it| it.last() >= first_single)
            .flat_map(Run::ids);
        (self.individual).extend(ids.filter(|it| it.position >= first_single));
        let id = end.map_or(id, |end| whole_entry(end.before()));
        self.cumulative = self.cumulative.max(Some(id));
    }

    /// Notes that a transaction acknowledges something of this entry.
    pub fn hold(&mut self, transaction: &Arc<Progress>, position: Position) -> &mut Holder {
        self.forget_ended();
        let transaction = Arc::downgrade(transaction);
        let found = (self.holders.iter()).position(|it| it.transaction.ptr_eq(&transaction));
        let at = found.unwrap_or(self.holders.len());
        self.holders.extend(found.is_none().then_some(Holder {
            transaction,
            first: position,
            is_cumulative: false,
            claimed: BTreeSet::new(),
        }));
        let holder = &mut self.holders[at];
        holder.first = holder.first.min(position);
        holder
    }

    /// Notes that a transaction acknowledges this message, and returns those that have done so before.
    pub fn claim(&mut self, transaction: &Arc<Progress>, id: AckId) -> Vec<Arc<Progress>> {
        let holders = self.holders.iter().filter(|it| it.claimed.contains(&id));
        let earlier = holders.filter_map(|it| it.transaction.upgrade()).collect();
        self.hold(transaction, id.position).claimed.insert(id);
        earlier
    }

    pub fn holders(&self) -> Vec<Arc<Progress>> {
        let holders = self.holders.iter();
        holders.filter_map(|it| it.transaction.upgrade()).collect()
    }

    fn forget_ended(&mut self) {
        (self.holders).retain(|it| it.transaction.upgrade().is_some_and(|it| !it.has_ended()));
    }

    /// The individual acks and the cumulative one.
    pub fn take(&mut self) -> (Vec<AckId>, Option<AckId>) {
        (std::mem::take(&mut self.individual), self.cumulative.take())
    }
}

pub(super) fn whole_entry(position: Position) -> AckId {
    AckId {
        position,
        batch: None,
    }
}
