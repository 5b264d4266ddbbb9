//! Some seeds delete a subscription, terminate a topic or delete a topic during the workload. Each
//! choice uses a separate RNG, so the rest of the plan is unaffected.

use super::{AdminAction, Plan};
use crate::checks::SubscriptionName;
use hulse_io::Rng;
use hulse_sim_io::SimRng;

impl Plan {
    /// Never picks the first topic, so that the run still reaches its message target.
    pub(super) fn choose_terminated_topic(&mut self, seed: u64) {
        let rng = &mut SimRng::new(seed ^ 0x0066_696e_616c_0000);
        let producers = self.clients.iter().flat_map(|client| &client.producers);
        let last = producers.map(|producer| producer.topic).max();
        let last = last.unwrap_or_default() as u64;
        if last > 0 && rng.chance(1, 6) {
            self.terminated = Some(1 + rng.below(last) as usize);
            self.admin_actions.push(AdminAction::Terminate);
        }
    }

    /// Picks a topic to delete repeatedly. Reconnecting clients recreate it.
    pub(super) fn choose_recreated_topic(&mut self, seed: u64) {
        let rng = &mut SimRng::new(seed ^ 0x7368_6f72_7400_0000);
        let producers = self.clients.iter().flat_map(|client| &client.producers);
        let last = producers.map(|producer| producer.topic).max();
        let last = last.unwrap_or_default() as u64;
        if last == 0 || !rng.chance(1, 6) {
            return;
        }
        let topic = 1 + rng.below(last) as usize;
        let consumers = self
            .clients
            .iter_mut()
            .flat_map(|client| &mut client.consumers);
        let mut consumers: Vec<_> = consumers
            .filter(|item| item.subscription.topic == topic)
            .collect();
        let has_dead_letters = consumers.iter().any(|item| item.dead_letters.is_some());
        if self.terminated == Some(topic) || has_dead_letters {
            return;
        }
        consumers
            .iter_mut()
            .for_each(|item| item.is_recreated = true);
        self.recreated_topic = Some(topic);
        self.admin_actions.push(AdminAction::Delete);
    }

    /// Subscriptions that get deleted, alone or with their topic. Their clients cannot tell whether
    /// they have caught up.
    pub fn recreated_subscriptions(&self) -> impl Iterator<Item = &SubscriptionName> {
        let all = self.subscriptions.iter();
        all.filter(|item| {
            Some(*item) == self.recreated_subscription.as_ref()
                || Some(item.topic) == self.recreated_topic
        })
    }

    /// Picks a subscription to delete repeatedly.
    pub(super) fn choose_recreated_subscription(&mut self, seed: u64) {
        let rng = &mut SimRng::new(seed ^ 0x6669_636b_6c65_0000);
        let all = self.clients.iter().flat_map(|client| &client.consumers);
        // Exclude subscriptions involved in dead-lettering, where origins would become untraceable.
        let eligible =
            all.filter(|item| item.dead_letters.is_none() && item.reads_dead_letters_of.is_none());
        let mut names: Vec<_> = eligible.map(|item| item.subscription.clone()).collect();
        names.dedup();
        if names.is_empty() || !rng.chance(1, 6) {
            return;
        }
        let chosen = names.swap_remove(rng.below(names.len() as u64) as usize);
        self.consumers_of(&chosen)
            .for_each(|consumer| consumer.is_recreated = true);
        self.recreated_subscription = Some(chosen);
        if rng.chance(1, 2) {
            self.admin_actions.push(AdminAction::Unsubscribe);
        }
    }
}
