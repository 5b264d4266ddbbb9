//! A subscription ends when whoever asks for it is alone, or insists. What is made under its name afterwards begins where it asks
//! to, and nothing is kept for it of the old one.

use super::SubscriptionName;
use crate::violation::Violation;
use hulse_events::{
    AddConsumer, BrokerError, Delivery, ErrorCode, InitialPosition, SessionEvent, ToSession,
};
use hulse_model::{Position, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "a subscription begins anew";

/// Subscriptions that ended, and those that are to.
#[derive(Debug, Default)]
pub struct Unsubscribes {
    requested: BTreeMap<(SessionId, RequestId), PendingUnsubscribe>,
    /// Those that began anew, or will.
    recreated: BTreeMap<SubscriptionName, Recreated>,
    options: BTreeMap<SubscriptionName, SubscribeOptions>,
    deleted: u64,
    rejected: u64,
}

#[derive(Debug)]
struct PendingUnsubscribe {
    subscription: SubscriptionName,
    /// Others use it, and whoever asks does not insist.
    must_fail: bool,
}

#[derive(Debug)]
struct Recreated {
    /// The last entry that was there when the old one ended.
    last: Position,
    /// Its topic ended with it.
    is_topic_new: bool,
    /// Entries that it has had.
    seen: BTreeSet<Position>,
}

/// What consumers of a subscription ask for, all of them alike.
#[derive(Clone, Copy, Debug, Default)]
struct SubscribeOptions {
    /// Nothing that was there before it.
    starts_at_latest: bool,
    /// Some messages of an entry only.
    filters: bool,
}

/// What became of a subscription that was to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionOutcome {
    /// It is gone.
    Deleted,
    /// It goes on.
    Rejected,
    /// Nobody can tell.
    Unknown,
}

impl Unsubscribes {
    /// Somebody wants a subscription ended. `is_used`: by others.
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

    /// A letter comes out. Answers what it says of a subscription that was to end.
    ///
    /// # Errors
    /// It has ended though others use it.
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
            let text = format!("{subscription} has ended, and others use it");
            return Err(Violation::new("who is not alone does not end it", text));
        }
        Ok(Some((subscription, outcome)))
    }

    /// How many have ended, and how often one went on that was to end.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.deleted, self.rejected)
    }

    /// Whether somebody waits for its end.
    #[must_use]
    pub fn is_deleting(&self, subscription: &SubscriptionName) -> bool {
        let mut requested = self.requested.values();
        requested.any(|requested| requested.subscription == *subscription)
    }

    /// It is gone. `last`: the last entry of its topic.
    pub fn deleted(&mut self, subscription: SubscriptionName, last: Position) {
        self.expect_recreation(subscription, last, false);
    }

    /// And so is its topic.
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

    /// Nobody knows whether it is the old one.
    pub fn on_unknown_outcome(&mut self, subscription: &SubscriptionName) {
        self.recreated.remove(subscription);
    }

    /// Somebody subscribes.
    pub fn on_subscribe(&mut self, subscription: &SubscriptionName, add: &AddConsumer) {
        let mut properties = add.properties.iter();
        let keeps_filter = properties.any(|(key, _)| key == "hulse.filter");
        let options = SubscribeOptions {
            starts_at_latest: add.initial_position == InitialPosition::Latest,
            filters: keeps_filter || add.filter.is_some(),
        };
        self.options.insert(subscription.clone(), options);
    }

    /// An entry is on its way to a consumer of the subscription.
    ///
    /// # Errors
    /// It is one that the subscription did not ask for, or something is known of it from before.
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
                "{position} comes, which was there before it began, behind {last}"
            ));
        }
        if !recreated.seen.insert(position) {
            return Ok(());
        }
        if delivery.redelivery_count > 0 {
            let times = delivery.redelivery_count;
            return violation(format!(
                "{position} comes for the first time, and is said to have come {times} times"
            ));
        }
        match &delivery.ack_set {
            Some(left) if !options.filters => violation(format!(
                "{position} comes for the first time, and only {left:?} of it"
            )),
            _ => Ok(()),
        }
    }

    /// The house has died. Answers which subscriptions were about to end.
    pub fn on_broker_exit(&mut self) -> Vec<SubscriptionName> {
        let requested = std::mem::take(&mut self.requested).into_values();
        requested.map(|requested| requested.subscription).collect()
    }
}

/// Who is refused at once has changed nothing; nor has an attempt that failed, as long as the topic is there. Of one that was cut
/// off nobody hears how it went.
fn outcome_from_error(error: &BrokerError) -> DeletionOutcome {
    match error.code {
        ErrorCode::ServiceNotReady | ErrorCode::PersistenceError => DeletionOutcome::Unknown,
        _ => DeletionOutcome::Rejected,
    }
}
