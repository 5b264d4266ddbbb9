//! Warns about a retry policy that has no effect for the subscription type.

use crate::context::Context;
use crate::dispatch::{Dispatcher, TopicView};

impl Dispatcher {
    /// Exclusive and Failover consumers redeliver everything at once, and their deliveries are not
    /// counted.
    pub(crate) fn inactive_policy_warning(&self) -> Option<String> {
        let retries = self.retries.as_ref()?;
        let is_inactive = self.is_single_active() && !self.consumers.is_empty();
        let kind = self
            .kind
            .filter(|_| is_inactive && !retries.policy.is_empty())?;
        Some(format!(
            "the properties hulse.dead-letter.* and hulse.redelivery.* have no effect while the \
             consumers are {}: deliveries are counted only for Shared and Key_Shared",
            kind.name()
        ))
    }

    /// Reports the warning once per policy.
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
