//! Checks based on topic stats and on the explanations that `hulse why` shows.

use super::SimBroker;
use super::model_checks::{check_lag, check_permits};
use crate::checks::SubscriptionName;
use crate::checks::model::ReferenceModel;
use crate::checks::stalls::CheckContext;
use crate::counts::Counts;
use crate::history::History;
use crate::plan::Plan;
use crate::violation::Violation;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_events::{AdminOp, Explanation};
use hulse_model::{Now, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_topic::Topic;

/// The full checks run once per this many shard steps, because their cost grows with topic state.
const STEPS_PER_CHECK: u64 = 64;

impl SimBroker {
    pub(super) fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.shards
            .iter()
            .flat_map(|sim_shard| sim_shard.shard.manager().topics())
    }

    /// Call after each step. Periodically checks all invariants and that every waiting subscription
    /// has an explanation.
    pub(super) fn run_periodic_checks(
        &mut self,
        number: usize,
        check_ctx: &CheckContext<'_>,
        model: &mut ReferenceModel,
        history: &mut History,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let CheckContext { plan, now, .. } = *check_ctx;
        self.steps += 1;
        let Some(sim_shard) = self.shards.get(number) else {
            return Ok(());
        };
        if !self.steps.is_multiple_of(STEPS_PER_CHECK) {
            return Ok(());
        }
        self.check_memory_limits(number, plan)?;
        let mut estimated = Vec::new();
        for topic in sim_shard.shard.manager().topics() {
            let stats = topic.stats_at(now);
            check_permits(&stats, model)?;
            if check_lag(topic, &stats, model, check_ctx, counts)? {
                estimated.push(topic.name().clone());
            }
            for path in topic.active_paths() {
                counts.add_prefixed("dispatch: ", path);
            }
            self.check_unwritten_bytes(&stats, plan)?;
            topic.check();
            check_no_stall(topic)?;
            for name in plan.subscriptions_of(topic.name()) {
                let first = topic.why(name, None, now);
                self.check_subscription_expiry(topic, name, first.as_ref(), plan, now, history)?;
                // Also explain a later entry.
                let later = first.as_ref().and_then(|explanation| {
                    let position = Position::new(
                        explanation.position?.ledger,
                        explanation.position?.entry + 5,
                    );
                    topic.why(name, Some(position), now)
                });
                for explanation in first.into_iter().chain(later) {
                    if explanation.reason == "unknown" {
                        let text = format!(
                            "{}, {}: {:?}",
                            topic.name(),
                            explanation.about,
                            explanation.position
                        );
                        return Err(Violation::new("unexplained wait", text));
                    }
                    counts.add_prefixed("waits: ", &explanation.reason);
                }
            }
        }
        for topic in estimated {
            counts.add("lags recounted");
            // As `hulse lag` does before it reads the stats.
            self.send_admin_op(&topic, AdminOp::ComputeLag);
        }
        Ok(())
    }

    /// Checks message expiry and stops expecting messages that expired legitimately.
    ///
    /// # Errors
    /// A message expired early.
    pub fn check_expiry(
        &self,
        plan: &Plan,
        now: Now,
        history: &mut History,
    ) -> Result<(), Violation> {
        for topic in self.topics() {
            for name in plan.subscriptions_of(topic.name()) {
                let first = topic.why(name, None, now);
                self.check_subscription_expiry(topic, name, first.as_ref(), plan, now, history)?;
            }
        }
        Ok(())
    }

    /// `first` explains the subscription's first unacked message.
    fn check_subscription_expiry(
        &self,
        topic: &Topic,
        name: &str,
        first: Option<&Explanation>,
        plan: &Plan,
        now: Now,
        history: &mut History,
    ) -> Result<(), Violation> {
        let (Some(expiry), Some(first)) = (&mut history.expiry, first) else {
            return Ok(());
        };
        let subscription = SubscriptionName {
            topic: plan.topic_index(topic.name()).unwrap_or(usize::MAX),
            name: name.into(),
        };
        let next = first.position.unwrap_or(Position::LATEST);
        let oldest = now
            .wall
            .0
            .saturating_sub(plan.message_ttl.as_millis() as u64);
        let last = topic.stats().last_position.unwrap_or(next).min(next);
        let precedes_expired = |position| self.has_expired_entry(position, last, oldest);
        let confirmed = &mut history.confirmed;
        expiry.checked_up_to(&subscription, next, now.wall, confirmed, precedes_expired)
    }

    /// Whether an entry at or after `from`, in its ledger or that of `last`, was published by
    /// `time_ms`. Assumed true for a deleted ledger.
    fn has_expired_entry(&self, from: Position, last: Position, time_ms: u64) -> bool {
        let in_ledger = |ledger, first| {
            let request = BookieRequest::Read {
                op_id: 0,
                ledger,
                first,
                last: i64::MAX,
                bytes_max: usize::MAX,
            };
            match self.reader.handle_read(&request) {
                Some(BookieReply::Read {
                    result: Ok(entries),
                    ..
                }) => entries
                    .iter()
                    .any(|entry| published_ms(&entry.body) <= time_ms),
                _ => true,
            }
        };
        in_ledger(from.ledger, from.entry)
            || (last.ledger != from.ledger && in_ledger(last.ledger, 0))
    }

    /// Call once all messages are acked and nothing is in flight.
    ///
    /// # Errors
    /// A message is still waiting (reported with its explanation), or state has leaked.
    pub fn check_drained(
        &self,
        check_ctx: &CheckContext<'_>,
        model: &ReferenceModel,
    ) -> Result<(), Violation> {
        (0..self.shards.len())
            .try_for_each(|number| self.check_stalls(number, model, check_ctx))?;
        let mut topics: Vec<&Topic> = self.topics().collect();
        topics.sort_by_key(|topic| topic.name().as_str().to_owned());
        for topic in topics {
            check_topic_drained(topic, model, check_ctx)?;
        }
        self.check_no_leaks()
    }

    /// Whether any subscription's first unacked message is delayed, in backoff or being
    /// dead-lettered.
    #[must_use]
    pub fn has_deferred_messages(&self, plan: &Plan, now: Now) -> bool {
        self.topics().any(|topic| is_deferring(topic, plan, now))
    }

    /// Whether every recreated subscription exists and has caught up, which its clients cannot
    /// tell.
    #[must_use]
    pub fn recreated_subscriptions_caught_up(&self, plan: &Plan, now: Now) -> bool {
        plan.recreated_subscriptions().all(|subscription| {
            let name = plan.topics.get(subscription.topic);
            let mut topics = self.topics();
            let topic = topics.find(|topic| Some(topic.name()) == name);
            let explanation = topic.and_then(|topic| topic.why(&subscription.name, None, now));
            explanation.is_some_and(|explanation| explanation.reason == "caught-up")
        })
    }

    /// Topic stats, for a failure report.
    #[must_use]
    pub fn stats_report(&self) -> String {
        stats_report(self.topics())
    }
}

/// May be called at any time.
///
/// # Errors
/// The topic's permits differ from the model's, or it reports a stall itself.
pub(crate) fn check_topic_state(topic: &Topic, model: &ReferenceModel) -> Result<(), Violation> {
    check_permits(&topic.stats(), model)?;
    topic.check();
    check_no_stall(topic)
}

/// Call once all messages are acked and nothing is in flight.
///
/// # Errors
/// A message is still waiting, or state has leaked.
pub(crate) fn check_topic_drained(
    topic: &Topic,
    model: &ReferenceModel,
    check_ctx: &CheckContext<'_>,
) -> Result<(), Violation> {
    let CheckContext { plan, now, .. } = *check_ctx;
    check_topic_state(topic, model)?;
    let name = topic.name();
    if let Some((subscription, position)) = topic.find_unexplained(now) {
        let text = format!("{name} '{subscription}': {position}");
        return Err(Violation::new("unexplained wait", text));
    }
    for subscription in plan.subscriptions_of(name) {
        let explanation = topic.why(subscription, None, now);
        if let Some(explanation) =
            explanation.filter(|explanation| explanation.reason != "caught-up")
        {
            let text = format!(
                "{name}, {}: {:?} {}",
                explanation.about, explanation.position, explanation.text
            );
            return Err(Violation::new("undelivered backlog", text));
        }
    }
    check_topic_leaks(topic)
}

/// Whether a subscription's first unacked message is delayed, in backoff or being dead-lettered.
pub(crate) fn is_deferring(topic: &Topic, plan: &Plan, now: Now) -> bool {
    let mut names = plan.subscriptions_of(topic.name());
    names.any(|name| {
        let explanation = topic.why(name, None, now);
        explanation.is_some_and(|explanation| {
            let waits = ["resting", "delayed"].contains(&explanation.reason.as_str());
            waits || explanation.reason.starts_with("dead-letter")
        })
    })
}

/// Formats the stats of topics.
pub(crate) fn stats_report<'a>(topics: impl Iterator<Item = &'a Topic>) -> String {
    let mut lines = Vec::new();
    for topic in topics {
        let stats = topic.stats();
        lines.push(format!(
            "{}: last {:?}, pending clients {}",
            topic.name(),
            stats.last_position,
            stats.pending_admissions
        ));
        for subscription in stats.subscriptions {
            lines.push(format!(
                    "  {} {:?}: mark-delete {}, backlog {}, individually acked {}, unacked {}, replay {}, delayed {}, active {:?}",
                    subscription.name,
                    subscription.kind,
                    subscription.mark_delete,
                    subscription.backlog_entries,
                    subscription.individually_acked_entries,
                    subscription.unacked_messages,
                    subscription.replay_entries,
                    subscription.delayed_entries,
                    subscription.active,
                ));
            for consumer in subscription.consumers {
                lines.push(format!(
                    "    {} consumer {}: permits {}, unacked {}, unwritten {} bytes",
                    consumer.session,
                    consumer.consumer_id,
                    consumer.permits,
                    consumer.unacked_messages,
                    consumer.unwritten_bytes
                ));
            }
        }
    }
    lines.join("\n")
}

fn published_ms(entry: &[u8]) -> u64 {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    metadata.map_or(u64::MAX, |metadata| metadata.publish_time_ms)
}

fn check_no_stall(topic: &Topic) -> Result<(), Violation> {
    match topic.find_stalled() {
        None => Ok(()),
        Some(stalled) => Err(Violation::new(
            "stall reported by topic",
            format!("{} {stalled}", topic.name()),
        )),
    }
}

/// Memory use is bounded by outstanding work, so a drained topic must hold no state.
fn check_topic_leaks(topic: &Topic) -> Result<(), Violation> {
    let stats = topic.stats();
    let mut kept = Vec::new();
    for subscription in &stats.subscriptions {
        kept.push((
            "individually acked entries",
            subscription.individually_acked_entries,
        ));
        kept.push(("unacked messages", subscription.unacked_messages));
        kept.push(("backlog messages", subscription.lag.messages()));
        kept.push(("delayed entries", subscription.delayed_entries));
        for consumer in &subscription.consumers {
            kept.push(("unwritten bytes", consumer.unwritten_bytes));
        }
    }
    match kept.iter().find(|(_, count)| *count > 0) {
        None => Ok(()),
        Some((what, count)) => Err(leak_violation(topic.name().as_str(), what, *count)),
    }
}

pub(super) fn leak_violation(owner: &str, what: &str, count: u64) -> Violation {
    let text = format!("{owner}: {count} {what}");
    Violation::new("resource leak", text)
}
