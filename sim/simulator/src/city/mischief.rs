//! What a network, a machine and its people do to each other, besides what clients do of their own accord.

use super::City;
use hulse_io::Dice;
use std::time::Duration;

/// Out of so many acts of a client, so many times.
const ACTS: u64 = 2000;

/// What may go wrong, and how often.
const FAULTS: [(Fault, u64); 7] = [
    (Fault::Break, 6),
    (Fault::HalfOpen, 3),
    (Fault::Stall, 10),
    (Fault::Storm, 1),
    (Fault::ClockJump, 2),
    (Fault::FullDisk, 2),
    (Fault::WrongPermits, 6),
];

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The last of them are for disks that stand still, in the seeds that have one; others stay as they were.
const STANDSTILLS: u64 = 2;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A connection breaks, and both sides learn of it.
    Break,
    /// It breaks, and the house learns of it much later.
    HalfOpen,
    /// Nothing arrives for a while: a client that does not read, or a network that makes it wait.
    Stall,
    /// All connections break at once, and everybody comes back.
    Storm,
    /// Somebody sets the wall clock.
    ClockJump,
    /// Others fill the disk for a while, nearly or wholly.
    FullDisk,
    /// A client gives back permits that it never had.
    WrongPermits,
}

impl City {
    pub(super) fn make_mischief(&mut self, number: usize) {
        if self.calm || self.house.is_none() || self.mischief == Mischief::None {
            return;
        }
        // Many clients act more often, and are to get something done all the same.
        let acts = ACTS * (self.seats.len() as u64 / 4).max(1);
        let mut rolled = self.dice.below(acts);
        if rolled >= acts - STANDSTILLS && self.plan.has_slow_disk && self.mischief == Mischief::All
        {
            return self.stop_disk();
        }
        let fault = FAULTS.iter().find(|(_, times)| {
            let is_it = rolled < *times;
            rolled = rolled.saturating_sub(*times);
            is_it
        });
        match (fault, self.mischief) {
            (Some((fault, _)), Mischief::All) => self.go_wrong(*fault, number),
            (Some((Fault::Break, _)), _) => self.go_wrong(Fault::Break, number),
            _ => {}
        }
    }

    fn go_wrong(&mut self, fault: Fault, number: usize) {
        let link = self.seats.get(number).and_then(|at| at.link);
        match (fault, link) {
            (Fault::Break, Some(id)) => {
                self.counts.add("fault: a connection breaks");
                self.say(format_args!("connection {id} breaks"));
                self.break_link(id);
            }
            (Fault::HalfOpen, Some(id)) => {
                self.counts.add("fault: a connection is half open");
                self.say(format_args!(
                    "connection {id} breaks, and the house does not notice"
                ));
                // Soon enough to be noticed, and made good, before the end of a calm city's silence.
                let until = self.a_moment_within(Duration::from_secs(1));
                if let Some(link) = self.links.get_mut(&id) {
                    link.up.lose_all(until);
                }
                self.break_link(id);
            }
            (Fault::Stall, Some(id)) => {
                self.counts.add("fault: a connection is slow");
                let until = self.a_moment_within(Duration::from_millis(400));
                let both = self.dice.chance(1, 2);
                if let Some(link) = self.links.get_mut(&id) {
                    link.down.stall(until);
                    if both {
                        link.up.stall(until);
                    }
                }
            }
            (Fault::Storm, _) => {
                self.counts.add("fault: all connections break");
                self.say(format_args!("all connections break"));
                let all: Vec<u64> = self.seats.iter().filter_map(|at| at.link).collect();
                all.into_iter().for_each(|id| self.break_link(id));
            }
            // Nobody could say whose time is over.
            (Fault::ClockJump, _) if self.plan.expires() => {}
            (Fault::ClockJump, _) => {
                self.counts.add("fault: the wall clock jumps");
                // Not far ahead: what is delayed meanwhile comes that much later in truth.
                let (back_ms, ahead_ms) =
                    [(300, 300), (2 * DAY_MS, 0), (0, 5_000)][self.dice.below(3) as usize];
                let ahead_ms = self.dice.below(back_ms + ahead_ms + 1) as i64 - back_ms as i64;
                self.say(format_args!("the wall clock is {ahead_ms} ms ahead"));
                self.heap.set_wall(ahead_ms);
                self.history.clock_was_set = true;
            }
            (Fault::FullDisk, _) => self.fill_disk(),
            (Fault::WrongPermits, Some(_)) => {
                let permits = 1 + self.dice.below(40) as u32;
                if let Some(at) = self.seats.get_mut(number)
                    && at.seat.give_wrong_permits(permits)
                {
                    self.counts.add("fault: permits given back wrongly");
                }
            }
            (_, None) => {}
        }
    }

    pub(super) fn a_moment_within(&mut self, most: Duration) -> hulse_model::Moment {
        let pause = self.a_while(most);
        self.heap.now().moment.after(pause)
    }
}

/// How much may go wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mischief {
    /// Nothing.
    None,
    /// Connections break.
    BrokenLinks,
    /// Everything that can.
    All,
}
