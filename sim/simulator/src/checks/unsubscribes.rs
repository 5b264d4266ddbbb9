//! Checks that a subscription is deleted only if no other consumer uses it or by force, and that a
//! recreated subscription starts at its initial position with no state from the old one.

use super::SubscriptionName;
use crate::violation::Violation;
use hulse_events::{
    AddConsumer, BrokerError, Delivery, ErrorCode, InitialPosition, SessionEvent, ToSession,
};
use hulse_model::{Position, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "recreated subscription starts clean";

/// Pending and completed subscription deletions.
#[derive(Debug, Default)]
pub struct Unsubscribes {
    requested: BTreeMap<(SessionId, RequestId), PendingUnsubscribe>,
    /// Deleted subscriptions that were or will be recreated.
    recreated: BTreeMap<SubscriptionName, Recreated>,
    options: BTreeMap<SubscriptionName, SubscribeOptions>,
    deleted: u64,
    rejected: u64,
}

#[derive(Debug)]
struct PendingUnsubscribe {
    subscription: SubscriptionName,
    /// Other consumers are connected and the request is not forced.
    must_fail: bool,
}

#[derive(Debug)]
struct Recreated {
    /// The topic's last position when the old subscription was deleted.
    last: Position,
    /// The topic was deleted too.
    is_topic_new: bool,
    /// Entries delivered to the new subscription.
    seen: BTreeSet<Position>,
}

/// Options shared by all consumers of a subscription.
#[derive(Clone, Copy, Debug, Default)]
struct SubscribeOptions {
    /// The initial position is Latest.
    starts_at_latest: bool,
    /// A filter may select only part of a batch.
    filters: bool,
}

/// The outcome of deleting a subscription or topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionOutcome {
    /// It was deleted.
    Deleted,
    /// It still exists.
    Rejected,
    /// It may or may not have been deleted.
    Unknown,
}

impl Unsubscribes {
    /// Records an unsubscribe request. `is_used` means that other consumers are connected.
    pub fn requested(
        &mut self,
        request: (SessionId, RequestId),
        subscription: SubscriptionName,
        is_used: bool,
        force: bool,
    ) {
        let requested = PendingUnsubscribe {
            subscription,
            must_fail: is_used && !force,
        };
        self.requested.insert(request, requested);
    }

    /// Checks an event and returns the outcome if it completes an unsubscribe.
    ///
    /// # Errors
    /// A subscription in use was deleted without force.
    pub fn on_event(
        &mut self,
        event: &ToSession,
    ) -> Result<Option<(SubscriptionName, DeletionOutcome)>, Violation> {
        let (request_id, outcome) = match &event.event {
            SessionEvent::Unsubscribed { request_id, .. } => (request_id, DeletionOutcome::Deleted),
            SessionEvent::RequestRejected { request_id, error }
            | SessionEvent::AdminDone {
                request_id,
                result: Err(error),
            } => (request_id, outcome_from_error(error)),
            _ => return Ok(None),
        };
        let Some(requested) = self.requested.remove(&(event.session, *request_id)) else {
            return Ok(None);
        };
        self.deleted += u64::from(outcome == DeletionOutcome::Deleted);
        self.rejected += u64::from(outcome == DeletionOutcome::Rejected);
        let PendingUnsubscribe {
            subscription,
            must_fail,
        } = requested;
        if must_fail && outcome == DeletionOutcome::Deleted {
            let text = format!("{subscription} was deleted while other consumers were connected");
            return Err(Violation::new("subscription in use deleted", text));
        }
        Ok(Some((subscription, outcome)))
    }

    /// Numbers of completed and rejected unsubscribes.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.deleted, self.rejected)
    }

    /// Whether an unsubscribe is in progress.
    #[must_use]
    pub fn is_deleting(&self, subscription: &SubscriptionName) -> bool {
        let mut requested = self.requested.values();
        requested.any(|requested| requested.subscription == *subscription)
    }

    /// Records a deletion. `last` is the topic's last position.
    pub fn deleted(&mut self, subscription: SubscriptionName, last: Position) {
        self.expect_recreation(subscription, last, false);
    }

    /// Records that the subscription was deleted along with its topic.
    pub fn deleted_with_topic(&mut self, subscription: SubscriptionName, last: Position) {
        self.expect_recreation(subscription, last, true);
    }

    fn expect_recreation(
        &mut self,
        subscription: SubscriptionName,
        last: Position,
        is_topic_new: bool,
    ) {
        let recreated = Recreated {
            last,
            is_topic_new,
            seen: BTreeSet::new(),
        };
        self.recreated.insert(subscription, recreated);
    }

    /// Stops checking a subscription that may or may not have been deleted.
    pub fn on_unknown_outcome(&mut self, subscription: &SubscriptionName) {
        self.recreated.remove(subscription);
    }

    /// Records a subscription's options.
    pub fn on_subscribe(&mut self, subscription: &SubscriptionName, add: &AddConsumer) {
        let mut properties = add.properties.iter();
        let keeps_filter = properties.any(|(key, _)| key == "hulse.filter");
        let options = SubscribeOptions {
            starts_at_latest: add.initial_position == InitialPosition::Latest,
            filters: keeps_filter || add.filter.is_some(),
        };
        self.options.insert(subscription.clone(), options);
    }

    /// Checks a delivery to a recreated subscription.
    ///
    /// # Errors
    /// The entry precedes its initial position, or carries state from the old subscription.
    pub fn on_delivery(
        &mut self,
        subscription: &SubscriptionName,
        delivery: &Delivery,
    ) -> Result<(), Violation> {
        let Some(recreated) = self.recreated.get_mut(subscription) else {
            return Ok(());
        };
        let options = self.options.get(subscription).copied().unwrap_or_default();
        let position = delivery.position;
        let violation =
            |what: String| Err(Violation::new(CHECK, format!("{subscription}: {what}")));
        if (options.starts_at_latest || recreated.is_topic_new) && position <= recreated.last {
            let last = recreated.last;
            return violation(format!(
                "{position} was delivered, but the subscription starts after {last}"
            ));
        }
        if !recreated.seen.insert(position) {
            return Ok(());
        }
        if delivery.redelivery_count > 0 {
            let times = delivery.redelivery_count;
            return violation(format!(
                "the first delivery of {position} has redelivery count {times}"
            ));
        }
        match &delivery.ack_set {
            Some(left) if !options.filters => violation(format!(
                "the first delivery of {position} has the partial ack set {left:?}"
            )),
            _ => Ok(()),
        }
    }

    /// Clears pending requests and returns the subscriptions whose deletion was in progress.
    pub fn on_broker_exit(&mut self) -> Vec<SubscriptionName> {
        let requested = std::mem::take(&mut self.requested).into_values();
        requested.map(|requested| requested.subscription).collect()
    }
}

/// A rejected or failed request changes nothing as long as the topic stays open. The outcome of an
/// interrupted one is unknown.
fn outcome_from_error(error: &BrokerError) -> DeletionOutcome {
    match error.code {
        ErrorCode::ServiceNotReady | ErrorCode::PersistenceError => DeletionOutcome::Unknown,
        _ => DeletionOutcome::Rejected,
    }
}

#[cfg(test)]
mod tests;
