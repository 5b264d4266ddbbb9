//! The house dies, by a power cut or a kill, and is opened again.

use super::{Event, Simulation};
use crate::broker::SimBroker;
use crate::exclusive_producers::ExclusiveProducer;
use crate::power_cuts::{Cut, name_of};
use crate::violation::Violation;
use hulse_io::Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long clients have to leave when the process stops.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(10);

impl Simulation {
    /// Lets the power go once: with an operation that the dice choose, or, if nothing is written for so long, between two.
    /// Before it, the process may be killed or stopped, so that the cut meets what that left behind.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn run_until_power_cut(&mut self, timeout: Duration) -> Result<(), Violation> {
        let before = self.power_cuts();
        let kills_of_three = if self.skipped_sync.is_some() { 2 } else { 1 };
        if self.rng.chance(kills_of_three, 3) {
            self.end_process(timeout)?;
        }
        let rng = &mut self.rng;
        let first = match &self.skipped_sync {
            Some(skipped) if rng.chance(3, 4) => Cut::after_skip(skipped, rng),
            _ => Cut::random(rng),
        };
        let second = Cut::soon(rng);
        for cut in [first, second] {
            self.log(format_args!("the power will go: {cut:?}"));
            cut.arm(&self.disk, &self.skips);
            let until = self.events.now().instant.after(timeout);
            if self.run_until(until, |sim| sim.power_cuts() > before)? {
                return Ok(());
            }
        }
        self.cut_power_now();
        Ok(())
    }

    /// The process ends before the machine does, one way or another.
    pub(super) fn end_process(&mut self, timeout: Duration) -> Result<(), Violation> {
        let choice = self.rng.below(4);
        if choice < 2 {
            let cut = match &self.skipped_sync {
                Some(skipped) if self.rng.chance(1, 2) => Cut::before(skipped, &mut self.rng),
                _ => Cut::random(&mut self.rng),
            };
            self.log(format_args!("the process will be killed: {cut:?}"));
            cut.arm(&self.disk, &self.skips);
            self.outage_is_kill = true;
            let before = self.counts.get("kills");
            let until = self.events.now().instant.after(timeout);
            let ended = self.run_until(until, |sim| sim.counts.get("kills") > before);
            self.outage_is_kill = false;
            return ended.map(drop);
        }
        let pause = self.random_delay(timeout / 2);
        self.run_for(pause)?;
        match choice {
            2 => self.stop_broker(),
            _ => self.kill_broker(),
        }
        Ok(())
    }

    /// How often the power went.
    #[must_use]
    pub fn power_cuts(&self) -> u64 {
        self.counts.get("power cuts")
    }

    /// The power goes now, between two operations.
    pub fn cut_power_now(&mut self) {
        self.counts.add("power cuts");
        self.counts.add("cut between operations");
        self.log(format_args!("the power goes"));
        self.drop_broker();
        self.disk.restart(&mut self.rng);
    }

    /// The process is killed: what it has written is there, what it has in memory is not.
    pub fn kill_broker(&mut self) {
        self.counts.add("kills");
        self.log(format_args!("the process is killed"));
        self.disk.kill();
        self.drop_broker();
    }

    /// The process is told to stop: it takes leave of clients, saves everything, closes the log.
    pub fn stop_broker(&mut self) {
        if self.broker.is_none() {
            return;
        }
        self.counts.add("stops begun");
        self.log(format_args!("the process is told to stop"));
        self.with_broker(SimBroker::begin_shutdown);
        self.events
            .schedule_after(SHUTDOWN_GRACE, Event::ShutDownShards(self.generation));
    }

    /// Clients had their time to leave.
    pub(super) fn shut_down_shards(&mut self) {
        self.with_broker(|broker, _| broker.shut_down_shards());
    }

    /// If all desks have saved everything, the log is closed and the process ends.
    pub(super) fn poll_shutdown(&mut self) -> Result<(), Violation> {
        if !self.broker.as_ref().is_some_and(SimBroker::is_idle) {
            return Ok(());
        }
        let closed = self.broker.as_mut().map(SimBroker::close_log);
        if self.disk.is_off() {
            return self.poll_outage();
        }
        if let Some(Err(error)) = closed {
            return Err(Violation::new("the log closes", error));
        }
        self.counts.add("stops");
        self.log(format_args!("the process ends in good order"));
        self.disk.kill();
        self.drop_broker();
        Ok(())
    }

    pub(super) fn start_broker(&mut self) -> Result<(), Violation> {
        if self.broker.is_some() {
            return Ok(());
        }
        self.generation += 1;
        let now = self.events.now();
        self.opening.store(true, Ordering::Relaxed);
        let opened = SimBroker::open(&self.disk, &self.plan, self.generation, now);
        self.opening.store(false, Ordering::Relaxed);
        match opened {
            Ok(broker) => {
                self.check_scanned(&broker)?;
                let mut broker = broker;
                let unfinished = broker.finish_deletions(now);
                self.counts
                    .add_many("deletions looked at after a start", unfinished);
                self.broker = Some(broker);
                // After a jump nobody could tell what was sent since then.
                let is_known = !self.history.clock_was_set;
                let opened_at = is_known.then_some(now.wall);
                self.checker.dead_letters.expect_unique_since(opened_at);
                self.counts.add("openings");
                let generation = self.generation;
                self.log(format_args!("the house is open: life {generation}"));
                let pause = self.random_delay(Duration::from_millis(20));
                self.events
                    .schedule_after(pause, Event::PrepareSegment(self.generation));
                self.check_disk_space();
                Ok(())
            }
            Err(_) if self.disk.is_off() => {
                self.counts.add("cuts while opening");
                Ok(())
            }
            Err(error) => Err(Violation::new("the house opens", error)),
        }
    }

    /// A start reads through the last segment only, so that it stays quick. A process that was killed may have left one
    /// more without a lasting footer, for as long as that segment is needed.
    fn check_scanned(&self, broker: &SimBroker) -> Result<(), Violation> {
        let scanned = u64::from(broker.segments_scanned());
        let allowed = 1 + self.counts.get("kills at an operation");
        if scanned <= allowed {
            return Ok(());
        }
        let text =
            format!("{scanned} segments had to be read through, {allowed} at most were expected");
        Err(Violation::new("a quick start", text))
    }

    /// If the power went with the last operation, everything in memory is gone.
    ///
    /// # Errors
    /// A room gave up though the disk never failed.
    pub(super) fn poll_outage(&mut self) -> Result<(), Violation> {
        if !self.disk.is_off() {
            let Some(poison) = self.broker.as_ref().and_then(SimBroker::poison) else {
                return Ok(());
            };
            return Err(Violation::new("the house goes on", poison));
        }
        let operation = self
            .disk
            .cut_operation()
            .map_or_else(String::new, |operation| name_of(&operation));
        let what = if self.outage_is_kill {
            "process"
        } else {
            "power"
        };
        self.log(format_args!("the {what} goes with: {operation}"));
        self.drop_broker();
        if self.outage_is_kill {
            self.counts.add("kills");
            self.counts.add("kills at an operation");
            self.disk.kill();
        } else {
            self.counts.add("power cuts");
            self.counts.add(&format!("cut at {operation}"));
            self.disk.restart(&mut self.rng);
        }
        Ok(())
    }

    fn drop_broker(&mut self) {
        self.broker = None;
        self.has_policies = false;
        self.checker.on_broker_exit();
        self.exclusive_producers
            .iter_mut()
            .for_each(ExclusiveProducer::on_broker_exit);
        let links: Vec<u64> = self
            .links
            .iter()
            .filter(|(_, link)| link.generation == self.generation)
            .map(|(id, _)| *id)
            .collect();
        for id in links {
            self.break_link(id);
        }
        // On a slow one the end may still be on its way to the client.
        let is_in_use = |id: &u64| self.clients.iter().any(|client| client.link == Some(*id));
        self.links
            .retain(|id, link| link.generation + 3 > self.generation || is_in_use(id));
        let pause = Duration::from_millis(5) + Duration::from_nanos(self.rng.below(20_000_000));
        self.events.schedule_after(pause, Event::StartBroker);
    }
}
