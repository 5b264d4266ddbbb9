//! Compares the broker's state with the reference model.

use super::SimBroker;
use crate::checks::lag::ReportedLag;
use crate::checks::model::ReferenceModel;
use crate::checks::permits::ReportedPermits;
use crate::checks::stalls::{self, CheckContext};
use crate::counts::Counts;
use crate::violation::Violation;
use hulse_events::Explanation;
use hulse_model::Position;
use hulse_topic::{Topic, TopicStats};

/// A shard is checked for stalls when it is first idle after this many steps.
const STEPS_PER_STALL_CHECK: u64 = 16;

impl SimBroker {
    /// Call after each step; checks for stalls periodically.
    ///
    /// # Errors
    /// A deliverable message is waiting.
    pub(super) fn maybe_check_stalls(
        &mut self,
        number: usize,
        model: &ReferenceModel,
        check_ctx: &CheckContext<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let is_idle = self.is_shard_idle(number, check_ctx);
        let Some(sim_shard) = self.shards.get_mut(number) else {
            return Ok(());
        };
        sim_shard.steps_since_check += 1;
        if !is_idle || sim_shard.steps_since_check < STEPS_PER_STALL_CHECK {
            return Ok(());
        }
        sim_shard.steps_since_check = 0;
        counts.add("stall checks on idle shards");
        self.check_stalls(number, model, check_ctx)
    }

    /// Call only while the shard is idle.
    ///
    /// # Errors
    /// A deliverable message is waiting.
    pub(super) fn check_stalls(
        &self,
        number: usize,
        model: &ReferenceModel,
        check_ctx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(sim_shard) = self.shards.get(number) else {
            return Ok(());
        };
        let mut topics = sim_shard.shard.manager().topics();
        topics.try_for_each(|topic| check_topic_stalls(topic, model, check_ctx))
    }

    /// Whether a shard has no queued input, pending storage request or expired timer.
    fn is_shard_idle(&self, number: usize, check_ctx: &CheckContext<'_>) -> bool {
        let Some(sim_shard) = self.shards.get(number) else {
            return false;
        };
        let is_late = sim_shard
            .wake_at
            .is_some_and(|at| at <= check_ctx.now.instant);
        !self.shutting_down
            && sim_shard.inbox.is_empty()
            && !is_late
            && self
                .bookie_inbox
                .iter()
                .all(|(caller, _)| *caller != number)
            && self.reads.iter().all(|(caller, _)| *caller != number)
            && self
                .metadata_inbox
                .iter()
                .all(|(caller, _)| *caller != number)
    }
}

/// Call only while the topic's shard is idle.
///
/// # Errors
/// A deliverable message is waiting.
pub(crate) fn check_topic_stalls(
    topic: &Topic,
    model: &ReferenceModel,
    check_ctx: &CheckContext<'_>,
) -> Result<(), Violation> {
    let number = check_ctx.plan.topic_index(topic.name());
    let Some(stalled) = number.and_then(|number| model.find_stalled(number, check_ctx)) else {
        return Ok(());
    };
    let name = &stalled.subscription.name;
    let explanation = topic.why(name, Some(stalled.position), check_ctx.now);
    // Recent messages expire along with an older message stored after them. The `expiry` check
    // covers that.
    let is_gone =
        |explanation: &Explanation| ["acknowledged", "trimmed"].contains(&&*explanation.reason);
    if check_ctx.plan.has_ttl() && explanation.as_ref().is_some_and(is_gone) {
        return Ok(());
    }
    // Any other explanation does not excuse the stall, but helps with debugging.
    let explanation = explanation.map_or_else(String::new, |explanation| explanation.text);
    let text = format!("{}; the broker reports: {explanation}", stalled.text);
    Err(Violation::new(stalls::CHECK, text))
}

/// Compares the permits of a topic's consumers with the model.
///
/// # Errors
/// They differ.
pub(super) fn check_permits(stats: &TopicStats, model: &ReferenceModel) -> Result<(), Violation> {
    let subscriptions = stats.subscriptions.iter();
    let mut consumers = subscriptions.flat_map(|subscription| &subscription.consumers);
    consumers.try_for_each(|consumer| {
        let reported = ReportedPermits {
            available: consumer.permits,
            parked: consumer.permits_while_blocked,
            is_blocked: consumer.blocked_on_unacked,
        };
        model.compare_permits((consumer.session, consumer.consumer_id), reported)
    })
}

fn is_acked(
    topic: &Topic,
    subscription: &str,
    position: Position,
    check_ctx: &CheckContext<'_>,
) -> bool {
    let explanation = topic.why(subscription, Some(position), check_ctx.now);
    explanation.is_some_and(|explanation| explanation.reason == "acknowledged")
}

/// Compares the lag of a topic's subscriptions with the model. Returns whether any lag is estimated
/// or requires counting old entries.
///
/// # Errors
/// They differ.
pub(super) fn check_lag(
    topic: &Topic,
    stats: &TopicStats,
    model: &mut ReferenceModel,
    check_ctx: &CheckContext<'_>,
    counts: &mut Counts,
) -> Result<bool, Violation> {
    let number = check_ctx
        .plan
        .topic_index(topic.name())
        .unwrap_or(usize::MAX);
    let mut is_estimated = false;
    for subscription in &stats.subscriptions {
        let reported = ReportedLag {
            lag: subscription.lag,
            entries: subscription.backlog_entries,
        };
        let name = (number, &*subscription.name);
        let compared = model.compare_lag(name, reported, check_ctx);
        let compared = compared.map_err(|violation| {
            let left = model.waiting_for(name);
            let acked = left.filter(|at| is_acked(topic, name.1, *at, check_ctx));
            let acked: Vec<String> = acked.map(|at| at.to_string()).collect();
            let text = format!(
                "{}; the broker considers these acked: {}",
                violation.text,
                acked.join(" ")
            );
            Violation::new(violation.check, text)
        })?;
        if compared.is_bounded {
            counts.add("lags compared against bounds");
        }
        if compared.is_exact && reported.lag.messages() > 0 {
            let is_after_restart = counts.get("broker starts") > 1;
            counts.add("lags compared");
            counts.add_many("lags compared after a crash", u64::from(is_after_restart));
        }
        is_estimated |= reported.lag.estimated > 0 || compared.needs_count;
    }
    Ok(is_estimated)
}
