//! No message waits that could be delivered: to be asked when a desk has done all that it was told and waits for no answer.
//! The house is not asked why it keeps a message back. Each reason that counts is judged here, by what the city knows, and
//! where that is not quite enough the house is believed: a stall that lasts shows itself as soon as it is.

use super::SubscriptionName;
use super::active::Seat;
use super::backlog::{Backlog, Waiting};
use super::entries::Entry;
use crate::house::FAILOVER_DELAY;
use crate::plan::Plan;
use hulse_events::SubscriptionType;
use hulse_model::{Now, Position};

/// The name of this check.
pub const CHECK: &str = "nothing deliverable waits";

/// What the house has to keep to, and may be excused by.
#[derive(Clone, Copy, Debug)]
pub struct Rules<'a> {
    /// Both clocks.
    pub now: Now,
    /// Somebody set the wall clock: nobody knows when the house looks at it again.
    pub clock_was_set: bool,
    /// Limits.
    pub plan: &'a Plan,
}

impl Rules<'_> {
    /// Whether an entry may have come to an end by itself.
    fn is_over(&self, entry: &Entry) -> bool {
        let lives_ms = self.plan.message_ttl.as_millis() as u64;
        let is_old = entry.published_ms + lives_ms <= self.now.wall.0;
        self.plan.expires() && (is_old || self.clock_was_set)
    }
}

/// A consumer that is here.
#[derive(Clone, Copy, Debug)]
pub struct Taker {
    /// Who.
    pub seat: Seat,
    /// Messages that it may still get.
    pub permits: i64,
    /// Bytes that its connection has not taken.
    pub unwritten_bytes: u64,
    /// How many slots it named, if it did.
    pub slots: Option<i32>,
}

/// An entry that could go to somebody and does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stalled {
    /// Whose.
    pub subscription: SubscriptionName,
    /// Where it lies.
    pub position: Position,
    /// For people.
    pub text: String,
}

/// Entries that are kept back rightly, until there are so many that the house need not look further.
#[derive(Clone, Copy, Debug, Default)]
struct KeptBack {
    for_their_time: usize,
    /// For their consumer, or after they were given back.
    aside: usize,
    some_rest: bool,
    /// Entries that may be there, too, and may be for anybody.
    unknown: usize,
}

impl Backlog {
    /// Says which entry could go to whom. `in_doubt`: publishes without a receipt.
    #[must_use]
    pub fn find_stalled(
        &self,
        takers: &[Taker],
        in_doubt: usize,
        rules: &Rules<'_>,
    ) -> Option<Stalled> {
        let able: Vec<Taker> = takers
            .iter()
            .filter(|taker| self.is_able(taker, rules))
            .copied()
            .collect();
        if able.is_empty() || self.is_moving || self.is_ending || self.rests(rules) {
            return None;
        }
        let all = able.len() == takers.len() && has_all_slots(takers);
        let mut kept_back = KeptBack {
            unknown: self.unknown + in_doubt,
            ..KeptBack::default()
        };
        for (position, waiting) in &self.waiting {
            if kept_back.is_enough(self.kind, rules) {
                return None;
            }
            let taker = self.taker_of(waiting, &able, all, rules, &mut kept_back);
            if let Some(Taker { seat, permits, .. }) = taker {
                let subscription = self.name.clone();
                let text = format!(
                    "{subscription}: {position} waits, and consumer {} of {} has {permits} permits",
                    seat.1, seat.0
                );
                return Some(Stalled {
                    subscription,
                    position: *position,
                    text,
                });
            }
        }
        None
    }

    /// Whether a consumer can surely take something: it has permits, reads what it is sent, and is far from holding too many.
    fn is_able(&self, taker: &Taker, rules: &Rules<'_>) -> bool {
        let plan = rules.plan;
        let most = plan.half_of_unacked(plan.unacked_per_consumer_max);
        taker.permits > 0
            && taker.unwritten_bytes < rules.plan.limits.unwritten_bytes_max / 2
            && (self.is_single() || self.unacked(|seat| seat == taker.seat) <= most)
    }

    /// Messages that these hold.
    fn unacked(&self, who: impl Fn(Seat) -> bool) -> u64 {
        let held = self.held.values().filter(|held| who(held.seat));
        held.map(|held| held.messages()).sum()
    }

    /// Whether the subscription as a whole may get nothing for now.
    fn rests(&self, rules: &Rules<'_>) -> bool {
        if self.paid_off_at > rules.now.moment {
            return true;
        }
        if self.is_single() {
            // Acks for the one before may still be on their way.
            return rules.now.moment <= self.changed_at.after(FAILOVER_DELAY);
        }
        // What is older may belong to another consumer by now, and chunks keep their keys from going there.
        let mut held = self.held.values();
        let hands_over = self.kind == SubscriptionType::KeyShared
            && held.any(|held| held.is_older || held.entry.is_chunk);
        let unacked = self.unacked(|_| true);
        let most = rules
            .plan
            .half_of_unacked(rules.plan.unacked_per_subscription_max);
        hands_over || (unacked > 0 && unacked >= most)
    }

    /// Who could have an entry and has not. `all`: everybody can take something, and whoever an entry is for is here.
    fn taker_of(
        &self,
        waiting: &Waiting,
        able: &[Taker],
        all: bool,
        rules: &Rules<'_>,
        kept_back: &mut KeptBack,
    ) -> Option<Taker> {
        let entry = &waiting.entry;
        // Whatever else may keep it back, those of its key wait for it.
        kept_back.some_rest |= self.habits.retries && waiting.comes_again;
        if rules.is_over(entry) {
            // The house may not have noticed yet.
            kept_back.aside += 1;
            return None;
        }
        if self.is_single() {
            let mut able = able.iter();
            return able.find(|taker| Some(taker.seat) == self.active).copied();
        }
        // The house wakes up a little after the time that the message names.
        let is_due = |due_ms: u64| !rules.clock_was_set && due_ms < rules.now.wall.0;
        if entry.due_ms.is_some_and(|due_ms| !is_due(due_ms)) {
            kept_back.for_their_time += 1;
            return None;
        }
        let by_key = self.kind == SubscriptionType::KeyShared;
        // Those whose time has come are new to their keys: none is taken up while as many as may wait for theirs, also behind it.
        let waiting_in_all = self.waiting.len() + kept_back.unknown;
        let is_new = entry.due_ms.is_some() && by_key;
        if is_new && waiting_in_all >= rules.plan.limits.ahead_per_consumer_max {
            kept_back.aside += 1;
            return None;
        }
        // Nor while too many rest, also behind it.
        let rests = |waiting: &&Waiting| waiting.comes_again;
        let resting = || self.waiting.values().filter(rests).count();
        let retries = self.habits.retries && entry.due_ms.is_some();
        if retries && resting() >= rules.plan.limits.resting_max / 2 {
            kept_back.aside += 1;
            return None;
        }
        // Others of its key, or of its message, rest with it.
        let rests = waiting.comes_again || (kept_back.some_rest && (by_key || entry.is_chunk));
        if self.habits.retries && rests {
            kept_back.aside += 1;
            return None;
        }
        let taker = match (by_key, entry.is_chunk) {
            _ if all => able.first(),
            (false, false) => able.first(),
            (true, false) => entry.key.and_then(|key| {
                let has_it = self.keys.get(&key)?;
                able.iter().find(|taker| taker.seat == *has_it)
            }),
            (_, true) => None,
        };
        kept_back.aside += usize::from(taker.is_none());
        taker.copied()
    }
}

/// Whether each key is somebody's who is here. Those who name no slots share out all.
fn has_all_slots(takers: &[Taker]) -> bool {
    /// That many there are.
    const SLOTS: i32 = 65_536;
    let named: Option<i32> = takers.iter().map(|taker| taker.slots).sum();
    named.is_none_or(|named| named == SLOTS)
}

impl KeptBack {
    fn is_enough(&self, kind: SubscriptionType, rules: &Rules<'_>) -> bool {
        let limits = &rules.plan.limits;
        let by_key = kind == SubscriptionType::KeyShared;
        self.for_their_time >= limits.delayed_max / 2
            || (by_key && self.aside + self.unknown >= limits.ahead_per_consumer_max)
            || self.aside >= limits.resting_max / 2
    }
}
