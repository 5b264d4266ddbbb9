//! In some seeds somebody looks after topics while everybody works.

use super::Plan;
use hulse_io::Dice;
use hulse_model::TopicName;
use hulse_sim_io::SimDice;

/// What an operator does again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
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
    pub fn half_of_unacked(&self, limit: u64) -> u64 {
        match self.chores.contains(&Chore::Policies) {
            true => limit / 4,
            false => limit / 2,
        }
    }

    /// Decided by dice of its own, too.
    pub(super) fn invite_rivals(&mut self, seed: u64) {
        let dice = &mut SimDice::new(seed ^ 0x7269_7661_6c73_0000);
        let name = TopicName::parse("persistent://public/default/exclusive");
        if let (true, Ok(name)) = (dice.chance(1, 4), name) {
            self.rivals = 2 + dice.below(3) as usize;
            self.topics.push(name);
        }
    }

    /// Decided by dice of its own: what else a seed does stays as it was.
    pub(super) fn hire_operator(&mut self, seed: u64) {
        let dice = &mut SimDice::new(seed ^ 0x6f70_6572_6174_0000);
        let chores = [Chore::Unload, Chore::Policies];
        let chosen = chores.into_iter().filter(|_| dice.chance(1, 4));
        self.chores = chosen.collect();
    }
}
