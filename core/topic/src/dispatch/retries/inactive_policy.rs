//! A policy that does nothing where it is: whoever gave it is to know.

use crate::context::Context;
use crate::subscription::{Subscription, TopicView};

impl Subscription {
    /// Exclusive and Failover consumers give back everything at once, and nobody counts how often an entry was delivered to them.
    pub(crate) fn inactive_policy_warning(&self) -> Option<String> {
        let retries = self.retries.as_ref()?;
        let is_inactive = self.is_single_active() && !self.consumers.is_empty();
        let kind = self
            .kind
            .filter(|_| is_inactive && !retries.policy.is_empty())?;
        Some(format!(
            "its properties hulse.dead-letter.* and hulse.redelivery.* do nothing while its consumers are {}: deliveries \
             are counted for Shared and Key_Shared ones",
            kind.name()
        ))
    }

    /// Once for each policy.
    pub(crate) fn report_inactive_policy(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        let Some(text) = self.inactive_policy_warning() else {
            return;
        };
        let mut retries = self.retries.iter_mut();
        if retries.any(|retries| !std::mem::replace(&mut retries.inactive_reported, true)) {
            ctx.report(format!(
                "{}: subscription '{}': {text}",
                view.topic, self.name
            ));
        }
    }
}
