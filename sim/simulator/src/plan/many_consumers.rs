//! In some seeds very many consumers share a subscription.

use super::{ClientPlan, KeySharedPolicy, Plan, hash_range};
use hulse_events::SubscriptionType;
use hulse_io::Rng;
use hulse_sim_io::SimDice;

impl Plan {
    /// Decided by dice of its own: what else a seed does stays as it was.
    pub(super) fn add_many_consumers(&mut self, seed: u64) {
        let rng = &mut SimDice::new(seed ^ 0x0063_726f_7764_0000);
        let all = self.clients.iter().flat_map(|client| &client.consumers);
        let mut shared = all.filter(|item| {
            let kinds = [SubscriptionType::Shared, SubscriptionType::KeyShared];
            kinds.contains(&item.kind) && item.reads_dead_letters_of.is_none()
        });
        // Some seeds have none.
        let (true, Some(first)) = (rng.chance(1, 8), shared.next().cloned()) else {
            return;
        };
        self.has_many_consumers = true;
        let next = self
            .clients
            .iter()
            .map(|client| client.consumers.len())
            .sum();
        let added = 20 + rng.below(20) as usize;
        // Over more connections, so that many return at once when all break.
        let connections = 8 + rng.below(9);
        self.clients
            .extend((0..connections).map(|_| ClientPlan::default()));
        for number in next..next + added {
            let mut consumer = first.clone();
            consumer.number = number;
            consumer.permits = [5, 50][rng.below(2) as usize];
            let client = rng.below(self.clients.len() as u64) as usize;
            self.clients[client].consumers.push(consumer);
        }
        let members = self.consumers_of(&first.subscription);
        let mut sticky: Vec<_> = members
            .filter(|item| matches!(item.keys, KeySharedPolicy::Sticky(_)))
            .collect();
        let all = sticky.len() as u64;
        for (at, consumer) in (0..).zip(&mut sticky) {
            consumer.keys = KeySharedPolicy::Sticky(hash_range(at, all));
        }
    }
}
