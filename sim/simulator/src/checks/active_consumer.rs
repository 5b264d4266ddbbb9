//! Checks that an Exclusive or Failover subscription has at most one active consumer, and that only
//! this consumer receives messages.

use crate::violation::Violation;
use hulse_model::{ConsumerId, SessionId};
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "one active consumer";

/// Identifies a consumer or producer by session and id.
pub type ClientKey = (SessionId, ConsumerId);

/// The consumers that were notified that they are active.
#[derive(Debug, Default)]
pub struct ActiveConsumers {
    by_subscription: BTreeMap<super::SubscriptionName, Vec<ClientKey>>,
}

impl ActiveConsumers {
    /// Records an active consumer notification.
    pub fn set_active(
        &mut self,
        subscription: &super::SubscriptionName,
        client_key: ClientKey,
        is_active: bool,
    ) {
        let active = self
            .by_subscription
            .entry(subscription.clone())
            .or_default();
        active.retain(|other| *other != client_key);
        if is_active {
            active.push(client_key);
        }
    }

    /// Removes a consumer.
    pub fn remove(&mut self, subscription: &super::SubscriptionName, client_key: ClientKey) {
        self.set_active(subscription, client_key, false);
    }

    /// Checks a delivery.
    ///
    /// # Errors
    /// The consumer was not notified that it is active.
    pub fn on_delivery(
        &self,
        subscription: &super::SubscriptionName,
        client_key: ClientKey,
    ) -> Result<(), Violation> {
        let active = self
            .by_subscription
            .get(subscription)
            .map_or(&[][..], Vec::as_slice);
        if active.contains(&client_key) {
            return Ok(());
        }
        Err(Violation::new(
            CHECK,
            format!(
                "{subscription}: entry delivered to {client_key:?}, but the active consumers are {active:?}"
            ),
        ))
    }

    /// Call after each shard step.
    ///
    /// # Errors
    /// A subscription has more than one active consumer.
    pub fn check(&self) -> Result<(), Violation> {
        let conflict = self
            .by_subscription
            .iter()
            .find(|(_, active)| active.len() > 1);
        match conflict {
            None => Ok(()),
            Some((subscription, active)) => Err(Violation::new(
                CHECK,
                format!("{subscription} has several active consumers: {active:?}"),
            )),
        }
    }
}
