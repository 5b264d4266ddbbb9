//! Decides when to add, shed and rotate partitions, and divides the prefetch budget.
//!
//! The responses to memory pressure, cheapest first: stop adding, shrink the windows, shed, and
//! report pressure so that an autoscaler adds pods.

use super::Staging;
use super::coverage::{Coverage, CoverageState};
use super::partitions::{Partitions, Share, Status};
use super::prefetch::Observation;
use crate::memory::MemoryUsage;
use std::time::Duration;

/// Each time growth ends in shedding, the next growth waits twice as long, up to this many
/// cooldowns.
const REGROW_COOLDOWNS_MAX: u32 = 16;

/// Shedding stops, except above the critical mark, after this many sheds in a row freed no memory.
const FUTILE_SHEDS_MAX: u32 = 2;

/// The least time between two requests to the allocator to return freed memory.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);

/// What the consumer must do with a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Subscribe {
        id: u64,
        window: u32,
    },
    /// Keep at most this many permits outstanding.
    Window {
        id: u64,
        window: u32,
    },
    /// Drop the buffered messages and close, then call [`Planner::released`].
    Release {
        id: u64,
    },
}

#[derive(Clone, Copy, Debug)]
struct Shed {
    at: Duration,
    used: f64,
}

/// The staging decisions of one consumer. Times are durations since any fixed instant.
#[derive(Debug)]
pub(crate) struct Planner {
    settings: Staging,
    subscription: String,
    max_window: u32,
    partitions: Partitions,
    share: Share,
    now: Duration,
    memory: MemoryUsage,
    /// How many partitions to keep subscribed.
    slots: usize,
    is_saturated: bool,
    /// Set at the high-water mark and cleared below the low one.
    is_paused: bool,
    /// The memory attributed to prefetching. Allocators keep freed pages for reuse, so it rises
    /// with the buffers but falls only with the process's usage.
    held: f64,
    /// What the consumer holds besides the queued entries.
    unpacked: f64,
    /// The consumers that see the same free memory.
    consumers: f64,
    budget: f64,
    next_trim: Duration,
    high_since: Option<Duration>,
    last_shed: Option<Shed>,
    futile_sheds: u32,
    has_grown_since_shed: bool,
    regrow_cooldowns: u32,
    next_growth: Duration,
    next_rotation: Duration,
    /// Since when memory has kept partitions parked.
    limited_since: Option<Duration>,
    state: CoverageState,
    unmet: usize,
    pressure: f64,
    pressure_held_until: Duration,
    pods_needed: u32,
    pods_held_until: Duration,
    partitions_shed: u64,
}

impl Planner {
    pub(crate) fn new(settings: &Staging, subscription: &str, max_window: u32) -> Planner {
        Planner {
            settings: settings.clone(),
            subscription: subscription.to_owned(),
            max_window,
            partitions: Partitions::default(),
            share: Share::new(settings.pod_index, None),
            now: Duration::ZERO,
            memory: MemoryUsage::default(),
            slots: 0,
            is_saturated: false,
            is_paused: false,
            held: 0.0,
            unpacked: 0.0,
            consumers: 1.0,
            budget: 0.0,
            next_trim: Duration::ZERO,
            high_since: None,
            last_shed: None,
            futile_sheds: 0,
            has_grown_since_shed: false,
            regrow_cooldowns: 1,
            next_growth: Duration::ZERO,
            next_rotation: Duration::ZERO,
            limited_since: None,
            state: CoverageState::Growing,
            unmet: 0,
            pressure: 0.0,
            pressure_held_until: Duration::ZERO,
            pods_needed: 1,
            pods_held_until: Duration::ZERO,
            partitions_shed: 0,
        }
    }

    /// Adds partition `index` of `topic` under the caller's `id`.
    pub(crate) fn add(&mut self, id: u64, topic: &str, index: u32) {
        self.partitions.add(self.now, id, topic, index);
    }

    /// Forgets a partition, which the caller closes.
    pub(crate) fn remove(&mut self, id: u64) {
        self.partitions.remove(id);
    }

    pub(crate) fn observe(&mut self, id: u64, observation: Observation) {
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.prefetch.observe(observation);
        }
    }

    pub(crate) fn observe_process(&mut self, unpacked_bytes: u64, consumers: u64) {
        (self.unpacked, self.consumers) = (unpacked_bytes as f64, consumers.max(1) as f64);
    }

    pub(crate) fn observe_lag(&mut self, now: Duration, id: u64, backlog: u64) {
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.lag = self.settings.lag_aware.then_some((backlog, now));
        }
    }

    /// While the application is saturated, no partition is added or rotated.
    pub(crate) fn set_saturated(&mut self, is_saturated: bool) {
        self.is_saturated = is_saturated;
    }

    /// Reports that a partition was closed after [`Action::Release`].
    pub(crate) fn released(&mut self, now: Duration, id: u64) {
        self.replace_status(now, id, Status::Draining, Status::Parked);
    }

    /// Reports that a partition could not be subscribed.
    pub(crate) fn refused(&mut self, now: Duration, id: u64) {
        self.replace_status(now, id, Status::Active, Status::Refused);
    }

    fn replace_status(&mut self, now: Duration, id: u64, old: Status, new: Status) {
        if (self.partitions.get_mut(id)).is_some_and(|each| each.status == old) {
            self.partitions.set_status(now, id, new);
        }
    }

    /// The bytes up to which the consumer asks for messages, and above which it drops those that
    /// arrive. They never raise the memory above the high-water mark, even if nothing that was
    /// freed is reused.
    pub(crate) fn limits(&self) -> (u64, u64) {
        let free = (self.mark(self.settings.high) - self.used()).max(0.0);
        let room = (self.ceiling() - self.used()).max(free / 2.0);
        let [limit, hard_limit] = [room, free].map(|it| self.buffered() + it / self.consumers);
        (self.budget.min(limit) as u64, hard_limit as u64)
    }

    /// Whether the allocator should now return the memory that prefetching has freed.
    pub(crate) fn should_trim(&mut self) -> bool {
        let is_due = self.next_trim <= self.now
            && (self.is_paused || self.is_above(self.settings.high))
            && self.freed() > self.mark(0.01);
        if is_due {
            self.next_trim = self.now + TRIM_INTERVAL;
        }
        is_due
    }

    pub(crate) fn tick(&mut self, now: Duration, memory: MemoryUsage) -> Vec<Action> {
        self.now = now;
        let pod_count = self.settings.pod_count.as_ref().map(|count| (count.0)());
        self.share = Share::new(self.settings.pod_index, pod_count);
        self.measure(memory);
        for (_, partition) in self.partitions.iter_mut() {
            let retry_at = partition.since + self.settings.cooldown;
            if partition.status == Status::Refused && retry_at <= now {
                partition.status = Status::Parked;
            }
        }
        let mut actions = Vec::new();
        self.shed(&mut actions);
        self.resize_windows(&mut actions);
        if !self.is_saturated {
            self.fill_slots(&mut actions);
            self.grow(&mut actions);
            self.rotate(&mut actions);
        }
        self.update_state();
        actions
    }

    pub(crate) fn coverage(&self) -> Coverage {
        Coverage {
            subscription: self.subscription.clone(),
            state: self.state,
            partitions: self.partitions.len(),
            active: self.partitions.count(Status::Active),
            unmet: self.unmet,
            pressure: self.pressure,
            pods_needed: self.pods_needed,
            shed: self.partitions_shed,
            memory: self.memory,
            prefetched_bytes: self.buffered() as u64,
            prefetch_budget_bytes: self.budget as u64,
        }
    }

    fn measure(&mut self, memory: MemoryUsage) {
        let (buffered, before) = (self.buffered(), self.used());
        self.memory = MemoryUsage {
            used: memory.used.max(buffered as u64),
            ..memory
        };
        self.held = (self.held + (self.used() - before).min(0.0)).max(buffered);
        if self.in_use() >= self.mark(self.settings.high) {
            self.high_since.get_or_insert(self.now);
            self.is_paused = true;
        } else {
            (self.high_since, self.futile_sheds) = (None, 0);
            // Prefetch beyond the smallest windows gives way to new partitions, so it does not count.
            self.is_paused &= self.needed().min(self.in_use()) >= self.mark(self.settings.low);
        }
    }

    fn shed(&mut self, actions: &mut Vec<Action>) {
        let Some(high_since) = self.high_since else {
            return;
        };
        let cooldown = self.settings.cooldown;
        let is_critical = self.is_above(self.settings.critical());
        // Smaller windows get time to work first, and pods get different times.
        let (patience, pause, divisor) = match is_critical {
            true => (Duration::ZERO, cooldown / 2, 5),
            false => {
                let patience = cooldown.mul_f64((1.0 + 2.0 * self.share.phase()) / 3.0);
                (patience, cooldown, 10)
            }
        };
        if self.now < high_since + patience
            || self
                .last_shed
                .is_some_and(|last| self.now < last.at + pause)
        {
            return;
        }
        let is_futile = self.last_shed.is_some_and(|last| {
            last.at >= high_since && (last.used - self.used()).abs() < self.mark(0.005)
        });
        if is_futile && self.futile_sheds + 1 >= FUTILE_SHEDS_MAX && !is_critical {
            return;
        }
        let active = self.partitions.count(Status::Active);
        let above_floor = active.saturating_sub(self.settings.floor);
        let mut count = 0;
        while count < active.div_ceil(divisor).min(above_floor)
            && let Some(id) = self.partitions.next_to_shed(self.now, self.share)
        {
            self.release(id, actions);
            count += 1;
        }
        if count == 0 {
            return;
        }
        self.slots = self.slots.min(active + self.partitions.count(Status::Next)) - count;
        self.partitions_shed += count as u64;
        self.futile_sheds = if is_futile { self.futile_sheds + 1 } else { 0 };
        let memory_span = cooldown * 2 * REGROW_COOLDOWNS_MAX;
        if self
            .last_shed
            .is_none_or(|last| last.at + memory_span < self.now)
        {
            self.regrow_cooldowns = 1;
        } else if self.has_grown_since_shed {
            self.regrow_cooldowns = (self.regrow_cooldowns * 2).min(REGROW_COOLDOWNS_MAX);
        }
        self.has_grown_since_shed = false;
        self.next_growth = self.now + cooldown * self.regrow_cooldowns;
        self.last_shed = Some(Shed {
            at: self.now,
            used: self.used(),
        });
    }

    /// Prefetching may fill the memory up to the middle between the water marks.
    fn ceiling(&self) -> f64 {
        self.mark((self.settings.low + self.settings.high) / 2.0)
    }

    fn resize_windows(&mut self, actions: &mut Vec<Action>) {
        let available = match self.is_above(self.settings.high) {
            true => 0.0,
            false => (self.ceiling() - (self.used() - self.held)).max(0.0),
        };
        // It rises gradually, because other consumers in the process see the same free memory.
        self.budget = available.min(self.budget + (available - self.budget) / 4.0);
        let active = self.partitions.with_status(Status::Active);
        let excess: f64 = active.map(|each| each.prefetch.excess()).sum();
        let bytes = (self.budget - excess) / self.partitions.count(Status::Active).max(1) as f64;
        let max_window = match self.is_above(self.settings.critical()) {
            true => self.max_window.min(1),
            false => self.max_window,
        };
        for (id, partition) in self.partitions.iter_mut() {
            if partition.status == Status::Active
                && let Some(window) = partition.prefetch.resize(bytes, max_window)
            {
                actions.push(Action::Window { id, window });
            }
        }
    }

    /// Replaces partitions that were rotated out, refused or removed.
    fn fill_slots(&mut self, actions: &mut Vec<Action>) {
        while self.subscribed() < self.slots {
            match self.partitions.next_to_take(self.now, self.share) {
                Some((id, _)) => self.subscribe(id, actions),
                None => self.slots = self.subscribed(),
            }
        }
    }

    fn grow(&mut self, actions: &mut Vec<Action>) {
        if self.now < self.next_growth || self.subscribed() > self.slots {
            return;
        }
        let (mut added, cost) = (0, self.cost_of_a_partition());
        while added < self.settings.batch
            && let Some((id, is_first_of_topic)) =
                self.partitions.next_to_take(self.now, self.share)
        {
            let is_below_floor = is_first_of_topic || self.slots < self.settings.floor;
            let is_needed =
                self.slots == 0 || (is_below_floor && !self.is_above(self.settings.critical()));
            if !is_needed && !self.has_room_for(cost * (added + 1) as f64) {
                break;
            }
            self.subscribe(id, actions);
            self.slots += 1;
            added += 1;
        }
        if added > 0 {
            self.has_grown_since_shed = true;
            self.next_growth = self.now + self.settings.interval;
        }
    }

    /// Gives parked partitions a turn, without raising the number of subscribed ones.
    fn rotate(&mut self, actions: &mut Vec<Action>) {
        let lacks_memory = matches!(
            self.state,
            CoverageState::Paused | CoverageState::Shedding | CoverageState::AtFloor
        );
        if self.now < self.next_rotation || !lacks_memory {
            return;
        }
        let Staging {
            max_parked,
            cooldown,
            ..
        } = self.settings;
        self.next_rotation = self.now + cooldown.min(Duration::from_secs(1));
        for _ in self.partitions.count(Status::Next)..self.rotating_slots() {
            let swap = self
                .partitions
                .next_to_swap(self.now, self.share, max_parked, cooldown);
            let Some((parked, leaving)) = swap else {
                break;
            };
            self.partitions.set_status(self.now, parked, Status::Next);
            self.release(leaving, actions);
            // The second lets the new partitions complete their turn, so they are the next to leave.
            self.next_rotation = self.now + cooldown + Duration::from_secs(1);
        }
    }

    /// How many parked partitions get their turn together.
    fn rotating_slots(&self) -> usize {
        (self.slots / 4).clamp(1, self.settings.batch.max(1))
    }

    fn update_state(&mut self) {
        let refused = self.partitions.count(Status::Refused);
        let is_complete = self.slots + refused >= self.partitions.len();
        let is_high = self.high_since.is_some();
        let is_cooling = self.last_shed.is_some() && !self.has_grown_since_shed;
        let has_room = self.has_room_for(self.cost_of_a_partition());
        let is_blocked = is_cooling || !has_room;
        let is_at_floor = is_high
            && (self.slots <= self.settings.floor
                || self.partitions.next_to_shed(self.now, self.share).is_none());
        let state = match () {
            () if is_at_floor => CoverageState::AtFloor,
            () if is_high => CoverageState::Shedding,
            () if self.is_saturated => CoverageState::Saturated,
            () if is_complete => CoverageState::Full,
            () if is_blocked => CoverageState::Paused,
            () => CoverageState::Growing,
        };
        if state != self.state {
            let MemoryUsage { used, limit } = self.memory;
            let (subscription, active) = (&self.subscription, self.slots);
            tracing::debug!(
                subscription,
                ?state,
                active,
                used,
                limit,
                "coverage changed"
            );
            self.state = state;
        }
        self.limited_since = match state {
            CoverageState::Full | CoverageState::Growing => None,
            // Another pod would not help an application that has paused itself.
            CoverageState::Saturated if has_room => None,
            _ => self.limited_since.or(Some(self.now)),
        };
        self.update_pressure(is_at_floor, is_complete);
    }

    /// Pressure rises at once and falls after a delay, so that a scrape does not miss it.
    fn update_pressure(&mut self, is_at_floor: bool, is_complete: bool) {
        let delay = self.settings.cooldown * 2;
        let is_lasting = self.limited_since.is_some_and(|at| at + delay <= self.now);
        let mut pods_needed = 1;
        self.unmet = 0;
        if !is_complete && (is_at_floor || is_lasting) {
            let share = self.partitions.share_size(self.now, self.share);
            self.unmet = share.saturating_sub(self.slots);
            pods_needed = (self.partitions).pods_needed(self.slots, self.rotating_slots());
        }
        if pods_needed >= self.pods_needed || self.pods_held_until <= self.now {
            (self.pods_needed, self.pods_held_until) = (pods_needed, self.now + delay);
        }
        let pressure = self.unmet as f64 / self.slots.max(1) as f64;
        if pressure >= self.pressure || self.pressure_held_until <= self.now {
            (self.pressure, self.pressure_held_until) = (pressure, self.now + delay);
        }
    }

    fn subscribe(&mut self, id: u64, actions: &mut Vec<Action>) {
        self.partitions.set_status(self.now, id, Status::Active);
        if let Some(partition) = self.partitions.get_mut(id) {
            let window = partition.prefetch.restart(self.max_window);
            actions.push(Action::Subscribe { id, window });
        }
    }

    fn release(&mut self, id: u64, actions: &mut Vec<Action>) {
        self.partitions.set_status(self.now, id, Status::Draining);
        actions.push(Action::Release { id });
    }

    fn has_room_for(&self, bytes: f64) -> bool {
        !self.is_paused && self.needed().max(self.in_use()) + bytes < self.mark(self.settings.high)
    }

    /// The mean of what the partitions seen so far need.
    fn cost_of_a_partition(&self) -> f64 {
        let known = self.partitions.iter();
        let (sum, count) = known
            .filter_map(|each| each.prefetch.minimum_bytes())
            .fold((0.0, 0.0), |(sum, count), bytes| (sum + bytes, count + 1.0));
        sum / f64::max(count, 1.0)
    }

    /// The memory that the process would use with the smallest windows. Idle partitions need none:
    /// if they all get messages again, they take turns in the budget.
    fn needed(&self) -> f64 {
        let active = self.partitions.with_status(Status::Active);
        let busy = active.filter(|each| !each.prefetch.is_idle());
        let smallest = busy.filter_map(|each| each.prefetch.minimum_bytes());
        self.used() - self.held + smallest.sum::<f64>()
    }

    fn buffered(&self) -> f64 {
        let active = self.partitions.with_status(Status::Active);
        self.unpacked + active.map(|each| each.prefetch.buffered()).sum::<f64>()
    }

    /// The memory that prefetching has freed and the allocator has kept.
    fn freed(&self) -> f64 {
        (self.held - self.buffered()).max(0.0)
    }

    /// The memory that fewer partitions could reduce. Above the critical mark all counts, because
    /// the application may have reused what was freed.
    fn in_use(&self) -> f64 {
        match self.is_above(self.settings.critical()) {
            true => self.used(),
            false => self.used() - self.freed(),
        }
    }

    fn subscribed(&self) -> usize {
        self.partitions.count(Status::Active) + self.partitions.count(Status::Draining)
    }

    fn used(&self) -> f64 {
        self.memory.used as f64
    }

    fn mark(&self, fraction: f64) -> f64 {
        fraction * self.memory.limit as f64
    }

    fn is_above(&self, fraction: f64) -> bool {
        self.used() >= self.mark(fraction)
    }
}

#[cfg(test)]
mod tests;
