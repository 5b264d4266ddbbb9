//! In some seeds very many consumers share a subscription.

use super::{KeyHabit, Plan, SeatPlan, part_of_slots};
use hulse_events::SubscriptionType;
use hulse_io::Dice;
use hulse_sim_io::SimDice;

impl Plan {
    /// Decided by dice of its own: what else a seed does stays as it was.
    pub(super) fn gather_crowd(&mut self, seed: u64) {
        let dice = &mut SimDice::new(seed ^ 0x0063_726f_7764_0000);
        let all = self.seats.iter().flat_map(|seat| &seat.consumers);
        let mut shared = all.filter(|one| {
            let kinds = [SubscriptionType::Shared, SubscriptionType::KeyShared];
            kinds.contains(&one.kind) && one.reads_dead_letters_of.is_none()
        });
        // Some seeds have none.
        let (true, Some(first)) = (dice.chance(1, 8), shared.next().cloned()) else {
            return;
        };
        self.has_crowd = true;
        let next = self.seats.iter().map(|seat| seat.consumers.len()).sum();
        let newcomers = 20 + dice.below(20) as usize;
        // Over more connections, so that many return at once when all break.
        let connections = 8 + dice.below(9);
        self.seats
            .extend((0..connections).map(|_| SeatPlan::default()));
        for number in next..next + newcomers {
            let mut consumer = first.clone();
            consumer.number = number;
            consumer.permits = [5, 50][dice.below(2) as usize];
            let seat = dice.below(self.seats.len() as u64) as usize;
            self.seats[seat].consumers.push(consumer);
        }
        let of_crowd = self.consumers_of(&first.subscription);
        let mut sticky: Vec<_> = of_crowd
            .filter(|one| matches!(one.keys, KeyHabit::Sticky(_)))
            .collect();
        let all = sticky.len() as u64;
        for (at, consumer) in (0..).zip(&mut sticky) {
            consumer.keys = KeyHabit::Sticky(part_of_slots(at, all));
        }
    }
}
