//! Checks that in-flight data always stays within its limits, and that none remains when the broker
//! is idle.

use super::SimBroker;
use super::inspection::leak_violation;
use crate::plan::Plan;
use crate::violation::Violation;
use hulse_topic::TopicStats;

impl SimBroker {
    /// May be called at any time.
    ///
    /// # Errors
    /// A memory limit is exceeded.
    pub(super) fn check_memory_limits(&self, number: usize, plan: &Plan) -> Result<(), Violation> {
        // Backpressure starts once a limit is passed, so allow for one extra item.
        let slack = u64::from(self.sessions.frame_bytes_max());
        for (id, session) in self.sessions.iter() {
            for (what, level, max) in session.backpressure_levels() {
                let slack = if what.contains("bytes") { slack } else { 1 };
                check_limit(&format!("connection {}: {what}", id.0), level, max + slack)?;
            }
        }
        let Some(sim_shard) = self.shards.get(number) else {
            return Ok(());
        };
        let cached = sim_shard.shard.logs().stats().cache_bytes;
        check_limit("cached bytes", cached, plan.cache_bytes as u64)?;
        Ok(())
    }

    /// Checks the limit on each consumer's unwritten bytes.
    pub(super) fn check_unwritten_bytes(
        &self,
        stats: &TopicStats,
        plan: &Plan,
    ) -> Result<(), Violation> {
        let slack = u64::from(self.sessions.frame_bytes_max());
        let max = plan.limits.unwritten_bytes_max;
        let subscriptions = stats.subscriptions.iter();
        let mut consumers = subscriptions.flat_map(|subscription| &subscription.consumers);
        consumers.try_for_each(|consumer| {
            let what = "unwritten bytes of a consumer";
            check_limit(what, consumer.unwritten_bytes, max + slack)
        })
    }

    /// Whether nothing is in flight, including background work.
    #[must_use]
    pub fn is_quiescent(&self) -> bool {
        self.check_no_leaks().is_ok()
    }

    /// Call at the end of a run.
    pub(super) fn check_no_leaks(&self) -> Result<(), Violation> {
        for (number, sim_shard) in self.shards.iter().enumerate() {
            let ledger_ops = (
                "requests to the ledger store",
                sim_shard.ledgers.pending_count(),
            );
            let ledger_ops = Some(ledger_ops).filter(|(_, count)| *count > 0);
            if let Some((what, count)) = sim_shard.shard.leftover_state().or(ledger_ops) {
                return Err(leak_violation(
                    &format!("shard {number}"),
                    what,
                    count as u64,
                ));
            }
        }
        for (id, session) in self.sessions.iter() {
            let owner = format!("connection {}", id.0);
            let requests = session.pending_requests() as u64;
            let in_flight = session.backpressure_levels();
            let levels = in_flight.into_iter().map(|(what, level, _)| (what, level));
            let mut kept = levels.chain([("pending requests", requests)]);
            if let Some((what, count)) = kept.find(|(_, count)| *count > 0) {
                return Err(leak_violation(&owner, what, count));
            }
        }
        Ok(())
    }
}

fn check_limit(what: &str, actual: u64, max: u64) -> Result<(), Violation> {
    if actual <= max {
        return Ok(());
    }
    let text = format!("{what}: {actual} exceeds the limit of {max}");
    Err(Violation::new("memory limit exceeded", text))
}
