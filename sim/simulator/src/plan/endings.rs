//! In some seeds something ends while everybody works: a subscription, which then begins anew, a topic's growth, or a topic.

use super::{Chore, Plan};
use crate::checks::SubscriptionName;
use hulse_io::Dice;
use hulse_sim_io::SimDice;

impl Plan {
    /// The same for a topic that is terminated. The first one goes on, so that a seed is worth its name.
    pub(super) fn choose_last_words(&mut self, seed: u64) {
        let dice = &mut SimDice::new(seed ^ 0x0066_696e_616c_0000);
        let producers = self.seats.iter().flat_map(|seat| &seat.producers);
        let last = producers.map(|producer| producer.topic).max();
        let last = last.unwrap_or_default() as u64;
        if last > 0 && dice.chance(1, 6) {
            self.terminated = Some(1 + dice.below(last) as usize);
            self.chores.push(Chore::Terminate);
        }
    }

    /// The same for a topic that is deleted, and made anew by those who come back.
    pub(super) fn choose_short_lived(&mut self, seed: u64) {
        let dice = &mut SimDice::new(seed ^ 0x7368_6f72_7400_0000);
        let producers = self.seats.iter().flat_map(|seat| &seat.producers);
        let last = producers.map(|producer| producer.topic).max();
        let last = last.unwrap_or_default() as u64;
        if last == 0 || !dice.chance(1, 6) {
            return;
        }
        let topic = 1 + dice.below(last) as usize;
        let consumers = self.seats.iter_mut().flat_map(|seat| &mut seat.consumers);
        let mut consumers: Vec<_> = consumers
            .filter(|one| one.subscription.topic == topic)
            .collect();
        let gives_up = consumers.iter().any(|one| one.dead_letters.is_some());
        if self.terminated == Some(topic) || gives_up {
            return;
        }
        consumers.iter_mut().for_each(|one| one.is_fickle = true);
        self.short_lived = Some(topic);
        self.chores.push(Chore::Delete);
    }

    /// Subscriptions of which clients cannot tell whether they have all: those that end, also with their topic.
    pub fn fickle_ones(&self) -> impl Iterator<Item = &SubscriptionName> {
        let all = self.subscriptions.iter();
        all.filter(|one| Some(*one) == self.fickle.as_ref() || Some(one.topic) == self.short_lived)
    }

    /// Decided by dice of its own: what else a seed does stays as it was.
    pub(super) fn choose_fickle(&mut self, seed: u64) {
        let dice = &mut SimDice::new(seed ^ 0x6669_636b_6c65_0000);
        let all = self.seats.iter().flat_map(|seat| &seat.consumers);
        // Where dead letters go, nobody could tell any more what they come from.
        let are_lasting =
            all.filter(|one| one.dead_letters.is_none() && one.reads_dead_letters_of.is_none());
        let mut names: Vec<_> = are_lasting.map(|one| one.subscription.clone()).collect();
        names.dedup();
        if names.is_empty() || !dice.chance(1, 6) {
            return;
        }
        let chosen = names.swap_remove(dice.below(names.len() as u64) as usize);
        self.consumers_of(&chosen)
            .for_each(|consumer| consumer.is_fickle = true);
        self.fickle = Some(chosen);
        if dice.chance(1, 2) {
            self.chores.push(Chore::Unsubscribe);
        }
    }
}
