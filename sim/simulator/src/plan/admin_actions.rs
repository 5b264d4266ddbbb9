//! In some seeds somebody looks after topics while everybody works.

use super::Plan;
use hulse_io::Rng;
use hulse_model::TopicName;
use hulse_sim_io::SimDice;

/// What an operator does again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminAction {
    /// Has a topic closed. Everybody comes back.
    Unload,
    /// Sets policies of the namespace, and takes them away.
    Policies,
    /// Ends the fickle subscription, if nobody uses it, or whoever does.
    Unsubscribe,
    /// Has nothing more published to the topic that the plan names.
    Terminate,
    /// Deletes the topic that the plan names, if nobody uses it, or whoever does.
    Delete,
}

impl Plan {
    /// Whoever holds no more of this limit of unacknowledged messages surely gets others: one who held as many as he may gets
    /// none before he has half of them. Policies may halve the limit.
    #[must_use]
    pub fn unblock_threshold(&self, limit: u64) -> u64 {
        match self.admin_actions.contains(&AdminAction::Policies) {
            true => limit / 4,
            false => limit / 2,
        }
    }

    /// Decided by dice of its own, too.
    pub(super) fn add_exclusive_producers(&mut self, seed: u64) {
        let rng = &mut SimDice::new(seed ^ 0x7269_7661_6c73_0000);
        let name = TopicName::parse("persistent://public/default/exclusive");
        if let (true, Ok(name)) = (rng.chance(1, 4), name) {
            self.exclusive_producers = 2 + rng.below(3) as usize;
            self.topics.push(name);
        }
    }

    /// Decided by dice of its own: what else a seed does stays as it was.
    pub(super) fn choose_admin_actions(&mut self, seed: u64) {
        let rng = &mut SimDice::new(seed ^ 0x6f70_6572_6174_0000);
        let admin_actions = [AdminAction::Unload, AdminAction::Policies];
        let chosen = admin_actions.into_iter().filter(|_| rng.chance(1, 4));
        self.admin_actions = chosen.collect();
    }
}
