//! Broker outages and restarts: power cuts, kills and graceful stops.

use super::{Event, Simulation};
use crate::broker::{Sessions, SimBroker};
use crate::exclusive_producers::ExclusiveProducer;
use crate::power_cuts::{Cut, name_of};
use crate::violation::Violation;
use hulse_io::Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time that clients get to disconnect during a graceful stop.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(10);

/// Some power cuts wait up to this long, so that topics get to store commits.
const TRANSFER_PERIOD_MAX: Duration = Duration::from_millis(800);

impl Simulation {
    /// Cuts the power once: at a random disk operation, or between operations if none matches in
    /// time. The process may be killed or stopped first, so that the cut hits the state this leaves
    /// behind.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn run_until_power_cut(&mut self, timeout: Duration) -> Result<(), Violation> {
        if self.plan.has_transfers && self.rng.chance(1, 3) {
            let pause = self.random_delay(TRANSFER_PERIOD_MAX);
            self.run_for(pause)?;
        }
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
            self.log(format_args!("power cut armed: {cut:?}"));
            cut.arm(&self.disk, &self.skips);
            let until = self.events.now().instant.after(timeout);
            if self.run_until(until, |sim| sim.power_cuts() > before)? {
                return Ok(());
            }
        }
        self.cut_power_now();
        Ok(())
    }

    /// Kills or gracefully stops the process, without a power cut.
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

    /// Number of power cuts so far.
    #[must_use]
    pub fn power_cuts(&self) -> u64 {
        self.counts.get("power cuts")
    }

    /// Cuts the power between two disk operations.
    pub fn cut_power_now(&mut self) {
        self.counts.add("power cuts");
        self.counts.add("cut between operations");
        self.log(format_args!("power cut"));
        self.drop_broker();
        self.disk.restart(&mut self.rng);
    }

    /// Kills the process. Written data survives; memory is lost.
    pub fn kill_broker(&mut self) {
        self.counts.add("kills");
        self.log(format_args!("the process is killed"));
        self.disk.kill();
        self.drop_broker();
    }

    /// Starts a graceful stop: disconnect clients, persist all state and close the log.
    pub fn stop_broker(&mut self) {
        if self.broker.is_none() {
            return;
        }
        self.counts.add("stops begun");
        self.log(format_args!("graceful shutdown starts"));
        self.with_sessions(Sessions::begin_shutdown);
        self.events
            .schedule_after(SHUTDOWN_GRACE, Event::ShutDownShards(self.generation));
    }

    /// Called when the grace period ends.
    pub(super) fn shut_down_shards(&mut self) {
        self.with_broker(|broker, _| broker.shut_down_shards());
    }

    /// Closes the log and exits once all shards have persisted their state.
    pub(super) fn poll_shutdown(&mut self) -> Result<(), Violation> {
        if !self.broker.as_ref().is_some_and(SimBroker::is_idle) {
            return Ok(());
        }
        let closed = self.broker.as_mut().map(SimBroker::close_log);
        if self.disk.is_off() {
            return self.poll_outage();
        }
        if let Some(Err(error)) = closed {
            return Err(Violation::new("log close failed", error));
        }
        self.counts.add("stops");
        self.log(format_args!("the process exits cleanly"));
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
                    .add_many("deletions resumed at startup", unfinished);
                self.broker = Some(broker);
                // After a clock jump, publish times no longer show what was sent since the restart.
                let is_known = !self.history.clock_was_set;
                let opened_at = is_known.then_some(now.wall);
                self.checker.dead_letters.expect_unique_since(opened_at);
                self.counts.add("broker starts");
                let generation = self.generation;
                self.log(format_args!("broker started: generation {generation}"));
                let pause = self.random_delay(Duration::from_millis(20));
                self.events
                    .schedule_after(pause, Event::PrepareSegment(self.generation));
                self.check_disk_space();
                Ok(())
            }
            Err(_) if self.disk.is_off() => {
                self.counts.add("cuts during startup");
                Ok(())
            }
            Err(error) => Err(Violation::new("startup failed", error)),
        }
    }

    /// To stay fast, startup scans only the last segment. Each kill may leave one more segment
    /// without a durable footer, until that segment is deleted.
    fn check_scanned(&self, broker: &SimBroker) -> Result<(), Violation> {
        let scanned = u64::from(broker.segments_scanned());
        let allowed = 1 + self.counts.get("kills at an operation");
        if scanned <= allowed {
            return Ok(());
        }
        let text = format!("{scanned} segments were scanned, expected at most {allowed}");
        Err(Violation::new("startup scan too long", text))
    }

    /// Drops the broker if the last disk operation triggered an outage.
    ///
    /// # Errors
    /// A store is poisoned although the disk never failed.
    pub(super) fn poll_outage(&mut self) -> Result<(), Violation> {
        if !self.disk.is_off() {
            let Some(poison) = self.broker.as_ref().and_then(SimBroker::poison) else {
                return Ok(());
            };
            return Err(Violation::new("store poisoned", poison));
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
        self.log(format_args!("{what} lost at: {operation}"));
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
        if let Some(client) = &mut self.table_client {
            client.on_broker_exit(&mut self.counts);
        }
        let links: Vec<u64> = self
            .links
            .iter()
            .filter(|(_, link)| link.generation == self.generation)
            .map(|(id, _)| *id)
            .collect();
        for id in links {
            self.break_link(id);
        }
        // On a slow connection the client may not have seen the close yet.
        let is_in_use = |id: &u64| self.clients.iter().any(|client| client.link == Some(*id));
        self.links
            .retain(|id, link| link.generation + 3 > self.generation || is_in_use(id));
        let pause = Duration::from_millis(5) + Duration::from_nanos(self.rng.below(20_000_000));
        self.events.schedule_after(pause, Event::StartBroker);
    }
}
