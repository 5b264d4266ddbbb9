//! Injection of network, clock, disk and client faults.

use super::Simulation;
use hulse_io::Rng;
use std::time::Duration;

/// Fault weights are occurrences per this many client steps.
const STEPS: u64 = 2000;

/// The faults and their weights.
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

/// Weight of disk stalls, in seeds with a slow disk. It uses the top of the random range, so other
/// seeds are unaffected.
const DISK_STALLS: u64 = 2;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A connection breaks and both sides notice.
    Disconnect,
    /// A connection breaks and the broker notices much later.
    HalfOpen,
    /// A connection stalls, as with a client that stops reading or a congested network.
    Stall,
    /// All connections break at once and all clients reconnect.
    DisconnectAll,
    /// The wall clock jumps.
    ClockJump,
    /// The disk is temporarily full or nearly full.
    FullDisk,
    /// A client returns permits that it never used.
    ExcessPermits,
}

impl Simulation {
    pub(super) fn maybe_inject_fault(&mut self, number: usize) {
        if self.draining || self.broker.is_none() || self.fault_level == FaultLevel::None {
            return;
        }
        // More clients take more steps; scale the rate down so that they still make progress.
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
                    "connection {id} breaks without the broker noticing"
                ));
                // Short enough to be detected and recovered from within the drain's quiet period.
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
            // A clock jump would make expiry impossible to check.
            (Fault::ClockJump, _) if self.plan.has_ttl() => {}
            (Fault::ClockJump, _) => {
                self.counts.add("fault: the wall clock jumps");
                // Keep forward jumps small: messages delayed in the meantime are delivered that
                // much later.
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
                    self.counts.add("fault: excess permits");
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

/// Which faults are injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultLevel {
    /// No faults.
    None,
    /// Only broken connections.
    BrokenLinks,
    /// All faults.
    All,
}
