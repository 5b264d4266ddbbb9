//! A seed's life: so many messages through so many crashes, and then everything has to come to an end.

use super::City;
use crate::checks::stalls::Rules;
use crate::house::{House, Past};
use crate::rivals::Rival;
use crate::violation::Violation;
use hulse_events::Policies;
use hulse_io::Dice;
use hulse_model::Moment;
use std::time::Duration;

/// Messages that a seed confirms before all mischief ends.
pub const MESSAGES: u64 = 10_000;

/// Crashes of a seed, at least: power cuts and kills.
pub const CRASHES: u64 = 2;

/// A part of life takes no longer, or something is wrong with it.
const PART_MAX: Duration = Duration::from_secs(60);

/// How long a cut waits for its operation.
const CUT_MAX: Duration = Duration::from_millis(120);

impl City {
    /// Lives through everything that a network and a machine do to people.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn live(&mut self) -> Result<(), Violation> {
        let crashes = CRASHES + self.dice.below(2);
        for at in 1..=crashes {
            self.live_until_confirmed(MESSAGES * at / (crashes + 1))?;
            let before = self.crashes();
            if self.dice.chance(1, 2) {
                self.live_until_power_cut(CUT_MAX)?;
            } else {
                self.end_process(CUT_MAX)?;
            }
            if self.crashes() == before {
                self.run_until_open()?;
                self.kill_house();
            }
        }
        self.live_until_confirmed(MESSAGES)?;
        self.has_lived()
    }

    /// A life cut short proves less than its seed says.
    fn has_lived(&self) -> Result<(), Violation> {
        let (messages, crashes) = (self.history.confirmed.confirmed(), self.crashes());
        if messages >= MESSAGES && crashes >= CRASHES {
            return Ok(());
        }
        let text = format!("{messages} messages were confirmed, and there were {crashes} crashes");
        Err(Violation::new("a whole life", text))
    }

    fn live_until_confirmed(&mut self, messages: u64) -> Result<(), Violation> {
        let until = self.heap.now().moment.after(PART_MAX);
        let enough = |city: &City| city.history.confirmed.confirmed() >= messages;
        self.run_until(until, enough).map(drop)
    }

    fn run_until_open(&mut self) -> Result<(), Violation> {
        let until = self.heap.now().moment.after(PART_MAX);
        self.run_until(until, |city| city.house.is_some()).map(drop)
    }

    fn crashes(&self) -> u64 {
        self.power_cuts() + self.counts.of("kills")
    }

    /// No more mischief: everything is sent, delivered and acknowledged.
    ///
    /// # Errors
    /// A promise is broken: something confirmed never arrives, or something waits though somebody could have it.
    pub fn calm_down(&mut self) -> Result<(), Violation> {
        const PATIENCE: Duration = Duration::from_secs(60);
        const SILENCE: Duration = Duration::from_millis(1500);
        self.calm = true;
        self.disk.heal();
        self.disk_has_room();
        self.heap.set_wall(0);
        if self.has_policies {
            self.set_policies(Policies::default());
        }
        self.say(format_args!("all mischief ends"));
        let until = self.heap.now().moment.after(PATIENCE);
        let done = self.run_until_done(until)?;
        if done {
            self.run_for(SILENCE)?;
        }
        // Whoever reads dead letters may be slow: it is not over as long as some arrive.
        let mut arrived = 0;
        while self.door.dead_letters.finish().is_err() && arrived != self.door.dead_letters.count()
        {
            arrived = self.door.dead_letters.count();
            self.run_for(SILENCE)?;
        }
        if self.door.dead_letters.count() > 0 {
            // Nor for as long as he acknowledges the last of them.
            self.run_for(SILENCE)?;
        }
        // The house may just be looking after a log that nobody has opened since the start (seed 5038 once did).
        let until = self.heap.now().moment.after(SILENCE);
        self.run_until(until, |city| {
            city.house.as_ref().is_none_or(House::has_finished)
        })?;
        self.history.confirmed.finish()?;
        self.door.dead_letters.finish()?;
        let now = self.heap.now();
        if let Some(house) = &mut self.house {
            let rules = Rules {
                now,
                clock_was_set: self.history.clock_was_set,
                plan: &self.plan,
            };
            house.is_at_rest(&rules, &self.door.books)?;
            let faults = ["fault: the disk is full", "fault: the disk is nearly full"];
            let past = Past {
                crashes: u64::from(self.life),
                disk_was_full: faults.iter().any(|fault| self.counts.of(fault) > 0),
            };
            house.everything_belongs(&self.plan, now, past)?;
        }
        for topic in self.door.terminations.all().filter(|_| done) {
            let mut seats = self.seats.iter();
            seats.try_for_each(|at| at.seat.expect_end(topic))?;
        }
        if !done {
            let rivals = self.rivals.iter().map(|rival| format!("{rival:?}"));
            let undone = self.seats.iter().map(|at| at.seat.undone());
            let undone: Vec<String> = undone.chain(rivals).collect();
            let text = format!("after {PATIENCE:?} of calm: {}", undone.join("; "));
            return Err(Violation::new("everything comes to an end", text));
        }
        Ok(())
    }

    fn run_until_done(&mut self, until: Moment) -> Result<bool, Violation> {
        /// How often somebody looks which messages came to an end by themselves.
        const LOOK: Duration = Duration::from_millis(100);
        while self.heap.now().moment < until {
            let next = until.min(self.heap.now().moment.after(LOOK));
            if self.run_until(next, City::is_done)? {
                return Ok(true);
            }
            let now = self.heap.now();
            if let Some(house) = &self.house {
                house.note_vanished(&self.plan, now, &mut self.history)?;
            }
        }
        Ok(false)
    }

    fn is_done(&self) -> bool {
        self.history.confirmed.is_complete()
            && self.seats.iter().all(|at| at.seat.is_done())
            && self.rivals.iter().all(Rival::is_done)
            && !self.keeps_some_back()
    }

    /// Whether messages wait for their time, also such as nobody has a receipt for, or are on their way to where dead letters
    /// go.
    fn keeps_some_back(&self) -> bool {
        let (house, now) = (self.house.as_ref(), self.heap.now());
        house.is_none_or(|house| {
            house.keeps_some_back(&self.plan, now) || !house.is_fickle_done(&self.plan, now)
        })
    }

    /// What the topics say of themselves, for a report.
    #[must_use]
    pub fn figures(&self) -> String {
        self.house
            .as_ref()
            .map_or_else(|| "the house is closed".to_owned(), House::figures)
    }
}
