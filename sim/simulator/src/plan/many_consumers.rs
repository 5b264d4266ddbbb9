//! Some seeds add dozens of consumers to one subscription.

use super::{ClientPlan, KeySharedPolicy, Plan, hash_range};
use hulse_events::SubscriptionType;
use hulse_io::Rng;
use hulse_sim_io::SimRng;

impl Plan {
    /// Uses a separate RNG, so the rest of the plan is unaffected.
    pub(super) fn add_many_consumers(&mut self, seed: u64) {
        let rng = &mut SimRng::new(seed ^ 0x0063_726f_7764_0000);
        let all = self.clients.iter().flat_map(|client| &client.consumers);
        let mut shared = all.filter(|item| {
            let kinds = [SubscriptionType::Shared, SubscriptionType::KeyShared];
            kinds.contains(&item.kind) && item.reads_dead_letters_of.is_none()
        });
        // Some seeds have no Shared or Key_Shared subscription.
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
        // Add connections, so that many clients reconnect at once when all connections break.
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
