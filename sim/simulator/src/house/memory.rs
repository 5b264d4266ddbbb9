//! Memory is bounded: what is under way stays within its budget at any time, and when nothing is, nothing is left of it.

use super::House;
use super::asking::left_over;
use crate::plan::Plan;
use crate::violation::Violation;
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_topic::TopicStats;

impl House {
    /// To be asked at any time.
    ///
    /// # Errors
    /// Something has grown beyond its budget.
    pub(super) fn stays_within_budgets(&self, number: usize, plan: &Plan) -> Result<(), Violation> {
        // Each stops when its limit is passed: one more may have been let in.
        let one = u64::from(max_frame_size(self.session_settings.max_message_size));
        for (id, visit) in &self.visits {
            for (what, level, most) in visit.session.under_way() {
                let one = if what.starts_with("bytes") { one } else { 1 };
                within(
                    &format!("connection {} has {what}", id.0),
                    level,
                    most + one,
                )?;
            }
        }
        let Some(desk) = self.shards.get(number) else {
            return Ok(());
        };
        let cached = desk.shard.logs().stats().cache_bytes;
        within("the cache has bytes", cached, plan.cache_bytes as u64)?;
        Ok(())
    }

    /// The same for what is on its way to each consumer.
    pub(super) fn has_sent_no_more_than_allowed(
        &self,
        stats: &TopicStats,
        plan: &Plan,
    ) -> Result<(), Violation> {
        let one = u64::from(max_frame_size(self.session_settings.max_message_size));
        let most = plan.limits.unwritten_bytes_max;
        let subscriptions = stats.subscriptions.iter();
        let mut consumers = subscriptions.flat_map(|one| &one.consumers);
        consumers.try_for_each(|consumer| {
            let what = "a consumer has unwritten bytes";
            within(what, consumer.unwritten_bytes, most + one)
        })
    }

    /// Whether nothing is under way, not even what the house does of its own accord.
    #[must_use]
    pub fn has_finished(&self) -> bool {
        self.keeps_nothing().is_ok()
    }

    /// To be asked when everything is done.
    pub(super) fn keeps_nothing(&self) -> Result<(), Violation> {
        for (number, desk) in self.shards.iter().enumerate() {
            if let Some((what, count)) = desk.shard.left_over() {
                return Err(left_over(&format!("shard {number}"), what, count as u64));
            }
        }
        for (id, visit) in &self.visits {
            let whose = format!("connection {}", id.0);
            let requests = visit.session.waiting_requests() as u64;
            let under_way = visit.session.under_way();
            let levels = under_way.into_iter().map(|(what, level, _)| (what, level));
            let mut kept = levels.chain([("requests without an answer", requests)]);
            if let Some((what, count)) = kept.find(|(_, count)| *count > 0) {
                return Err(left_over(&whose, what, count));
            }
        }
        Ok(())
    }
}

fn within(what: &str, there_is: u64, most: u64) -> Result<(), Violation> {
    if there_is <= most {
        return Ok(());
    }
    let text = format!("{what}: {there_is}, and {most} at most are allowed");
    Err(Violation::new("memory is bounded", text))
}
