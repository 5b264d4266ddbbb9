//! Applies changed subscription properties, and warns about those that have no effect.

use super::Dispatcher;
use super::outstanding::{State, Wait};
use super::policy::RetryPolicy;
use crate::TopicSettings;
use crate::context::Context;
use hulse_events::dead_letter::intended_property;
use hulse_model::Now;

/// A subscription can have thousands of properties.
const MISSPELT_MAX: usize = 10;

/// Why a property has no effect.
pub(crate) struct PolicyWarning {
    /// For `why`.
    pub code: &'static str,
    pub text: String,
}

impl Dispatcher {
    /// Reads the policy from the cursor, and judges the messages again that wait because of it.
    pub fn reload_retry_policy(&mut self, settings: &TopicSettings, now: Now) {
        self.reload_target(settings);
        let in_backoff = |state| matches!(state, State::Waiting(Wait::Backoff(_)));
        for position in self.outstanding.positions(|row| in_backoff(row.state)) {
            if let Some(row) = self.outstanding.get(position) {
                let wait = self.wait_after_failure(position, &row, now);
                self.set_state(
                    position,
                    wait.map_or(State::Ready, State::Waiting),
                    settings,
                );
            }
        }
    }

    /// The part of that which concerns copies.
    pub(super) fn reload_target(&mut self, settings: &TopicSettings) {
        let policy = RetryPolicy::from_cursor(self.cursor.get());
        let dead_letters = self.dead_letters.get_or_insert_default();
        if policy.is_empty() {
            dead_letters.failures_mut().clear(self.cursor.get_mut());
        }
        if dead_letters.set_policy(policy)
            && let Some((copied, _)) = dead_letters.copy()
        {
            self.set_state(copied, State::Waiting(Wait::DeadLetter), settings);
        }
        let waits = |state| matches!(state, State::Waiting(Wait::DeadLetter | Wait::NextCopy));
        for position in self.outstanding.positions(|row| waits(row.state)) {
            self.copy_again(position, settings);
        }
    }

    pub fn policy_warnings(&self) -> Vec<PolicyWarning> {
        if self.is_redrive() {
            return Vec::new();
        }
        let keys = self.cursor().string_properties().keys();
        let misspelt = keys.filter_map(|key| {
            let intended = intended_property(key)?;
            Some(PolicyWarning {
                code: "misspelt-property",
                text: format!("the property {key:?} has no effect; did you mean {intended}?"),
            })
        });
        let mut warnings = Vec::from_iter(misspelt.take(MISSPELT_MAX));
        // Exclusive and Failover consumers redeliver everything at once, and their deliveries are not counted.
        let has_policy = self.policy().is_some_and(|policy| !policy.is_empty());
        if has_policy
            && self.is_single_active()
            && !self.consumers.is_empty()
            && let Some(kind) = self.kind()
        {
            warnings.push(PolicyWarning {
                code: "policy-idle",
                text: format!(
                    "the properties hulse.dead-letter.* and hulse.redelivery.* have no effect while the \
                     consumers are {}: deliveries are counted only for Shared and Key_Shared",
                    kind.name()
                ),
            });
        }
        warnings
    }

    /// Reports each warning once per policy.
    pub fn report_policy_warnings(&mut self, ctx: &mut Context<'_>) {
        let warnings = self.policy_warnings().into_iter();
        let texts = warnings.map(|warning| warning.text).collect();
        if let Some(dead_letters) = &mut self.dead_letters {
            for text in dead_letters.new_warnings(texts) {
                let (topic, name) = (&ctx.config.name, &self.name);
                ctx.report(format!("{topic}: subscription '{name}': {text}"));
            }
        }
    }
}
