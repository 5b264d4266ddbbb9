//! Admin actions and exclusive producers, which some seeds add to the workload.

use super::Plan;
use hulse_io::Rng;
use hulse_model::TopicName;
use hulse_sim_io::SimRng;

/// An admin action that is repeated during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminAction {
    /// Unloads a topic; its clients reconnect.
    Unload,
    /// Sets or clears namespace policies.
    Policies,
    /// Deletes the plan's `recreated_subscription`, with or without force.
    Unsubscribe,
    /// Terminates the topic chosen by the plan.
    Terminate,
    /// Deletes the plan's `recreated_topic`, with or without force.
    Delete,
}

impl Plan {
    /// The unacked count up to which dispatch is certainly not blocked. A blocked consumer resumes
    /// at half the limit, and policies may halve the limit itself.
    #[must_use]
    pub fn unblock_threshold(&self, limit: u64) -> u64 {
        match self.admin_actions.contains(&AdminAction::Policies) {
            true => limit / 4,
            false => limit / 2,
        }
    }

    /// Uses a separate RNG, so the rest of the plan is unaffected.
    pub(super) fn add_exclusive_producers(&mut self, seed: u64) {
        let rng = &mut SimRng::new(seed ^ 0x7269_7661_6c73_0000);
        let name = TopicName::parse("persistent://public/default/exclusive");
        if let (true, Ok(name)) = (rng.chance(1, 4), name) {
            self.exclusive_producers = 2 + rng.below(3) as usize;
            self.topics.push(name);
        }
    }

    /// Uses a separate RNG, so the rest of the plan is unaffected.
    pub(super) fn choose_admin_actions(&mut self, seed: u64) {
        let rng = &mut SimRng::new(seed ^ 0x6f70_6572_6174_0000);
        let admin_actions = [AdminAction::Unload, AdminAction::Policies];
        let chosen = admin_actions.into_iter().filter(|_| rng.chance(1, 4));
        self.admin_actions = chosen.collect();
    }
}
