//! What a network, a machine and its people do to each other, besides what clients do of their own accord.

use super::Simulation;
use hulse_io::Rng;
use std::time::Duration;

/// Out of so many acts of a client, so many times.
const STEPS: u64 = 2000;

/// What may go wrong, and how often.
const FAULTS: [(Fault, u64); 7] = [
    (Fault::Disconnect, 6),
    (Fault::HalfOpen, 3),
    (Fault::Stall, 10),
    (Fault::DisconnectAll, 1),
    (Fault::ClockJump, 2),
    (Fault::FullDisk, 2),
    (Fault::ExcessPermits, 6),
];

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The last of them are for disks that stand still, in the seeds that have one; others stay as they were.
const DISK_STALLS: u64 = 2;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A connection breaks, and both sides learn of it.
    Disconnect,
    /// It breaks, and the house learns of it much later.
    HalfOpen,
    /// Nothing arrives for a while: a client that does not read, or a network that makes it wait.
    Stall,
    /// All connections break at once, and everybody comes back.
    DisconnectAll,
    /// Somebody sets the wall clock.
    ClockJump,
    /// Others fill the disk for a while, nearly or wholly.
    FullDisk,
    /// A client gives back permits that it never had.
    ExcessPermits,
}

impl Simulation {
    pub(super) fn maybe_inject_fault(&mut self, number: usize) {
        if self.draining || self.broker.is_none() || self.fault_level == FaultLevel::None {
            return;
        }
        // Many clients act more often, and are to get something done all the same.
        let steps = STEPS * (self.clients.len() as u64 / 4).max(1);
        let mut draw = self.rng.below(steps);
        if draw >= steps - DISK_STALLS
            && self.plan.has_slow_disk
            && self.fault_level == FaultLevel::All
        {
            return self.stall_disk();
        }
        let fault = FAULTS.iter().find(|(_, weight)| {
            let is_chosen = draw < *weight;
            draw = draw.saturating_sub(*weight);
            is_chosen
        });
        match (fault, self.fault_level) {
            (Some((fault, _)), FaultLevel::All) => self.inject_fault(*fault, number),
            (Some((Fault::Disconnect, _)), _) => self.inject_fault(Fault::Disconnect, number),
            _ => {}
        }
    }

    fn inject_fault(&mut self, fault: Fault, number: usize) {
        let link = self.clients.get(number).and_then(|slot| slot.link);
        match (fault, link) {
            (Fault::Disconnect, Some(id)) => {
                self.counts.add("fault: a connection breaks");
                self.log(format_args!("connection {id} breaks"));
                self.break_link(id);
            }
            (Fault::HalfOpen, Some(id)) => {
                self.counts.add("fault: a connection is half open");
                self.log(format_args!(
                    "connection {id} breaks, and the house does not notice"
                ));
                // Soon enough to be noticed, and made good, before the end of a calm city's silence.
                let until = self.random_deadline(Duration::from_secs(1));
                if let Some(link) = self.links.get_mut(&id) {
                    link.up.blackhole(until);
                }
                self.break_link(id);
            }
            (Fault::Stall, Some(id)) => {
                self.counts.add("fault: a connection is slow");
                let until = self.random_deadline(Duration::from_millis(400));
                let both = self.rng.chance(1, 2);
                if let Some(link) = self.links.get_mut(&id) {
                    link.down.stall(until);
                    if both {
                        link.up.stall(until);
                    }
                }
            }
            (Fault::DisconnectAll, _) => {
                self.counts.add("fault: all connections break");
                self.log(format_args!("all connections break"));
                let all: Vec<u64> = self.clients.iter().filter_map(|slot| slot.link).collect();
                all.into_iter().for_each(|id| self.break_link(id));
            }
            // Nobody could say whose time is over.
            (Fault::ClockJump, _) if self.plan.has_ttl() => {}
            (Fault::ClockJump, _) => {
                self.counts.add("fault: the wall clock jumps");
                // Not far ahead: what is delayed meanwhile comes that much later in truth.
                let (back_ms, ahead_ms) =
                    [(300, 300), (2 * DAY_MS, 0), (0, 5_000)][self.rng.below(3) as usize];
                let ahead_ms = self.rng.below(back_ms + ahead_ms + 1) as i64 - back_ms as i64;
                self.log(format_args!("the wall clock is {ahead_ms} ms ahead"));
                self.events.set_wall_offset(ahead_ms);
                self.history.clock_was_set = true;
            }
            (Fault::FullDisk, _) => self.fill_disk(),
            (Fault::ExcessPermits, Some(_)) => {
                let permits = 1 + self.rng.below(40) as u32;
                if let Some(slot) = self.clients.get_mut(number)
                    && slot.client.send_excess_permits(permits)
                {
                    self.counts.add("fault: permits given back wrongly");
                }
            }
            (_, None) => {}
        }
    }

    pub(super) fn random_deadline(&mut self, max: Duration) -> hulse_model::Instant {
        let pause = self.random_delay(max);
        self.events.now().instant.after(pause)
    }
}

/// How much may go wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultLevel {
    /// Nothing.
    None,
    /// Connections break.
    BrokenLinks,
    /// Everything that can.
    All,
}
