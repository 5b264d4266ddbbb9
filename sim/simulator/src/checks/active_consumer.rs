//! An Exclusive or Failover subscription has at most one active consumer, and nobody else gets anything.

use crate::violation::Violation;
use hulse_model::{ConsumerId, SessionId};
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "one active consumer";

/// A consumer's address.
pub type ClientKey = (SessionId, ConsumerId);

/// Who has been told that it is active.
#[derive(Debug, Default)]
pub struct ActiveConsumers {
    by_subscription: BTreeMap<super::SubscriptionName, Vec<ClientKey>>,
}

impl ActiveConsumers {
    /// A consumer was told what it is.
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

    /// A consumer left.
    pub fn remove(&mut self, subscription: &super::SubscriptionName, client_key: ClientKey) {
        self.set_active(subscription, client_key, false);
    }

    /// An entry is on its way to a consumer.
    ///
    /// # Errors
    /// It was not told that it is the active one.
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
                "{subscription}: {client_key:?} is sent an entry, while the active ones are {active:?}"
            ),
        ))
    }

    /// To be asked when a turn is over.
    ///
    /// # Errors
    /// A subscription has two.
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
