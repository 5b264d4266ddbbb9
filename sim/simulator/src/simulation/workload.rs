//! The full workload of a seed: publish messages across several crashes, then drain.

use super::Simulation;
use crate::broker::{FaultHistory, SimBroker};
use crate::checks::stalls::CheckContext;
use crate::exclusive_producers::ExclusiveProducer;
use crate::table_client::TableClient;
use crate::violation::Violation;
use hulse_events::Policies;
use hulse_io::Rng;
use hulse_model::Instant;
use std::time::Duration;

/// Messages to confirm before fault injection stops.
pub const MESSAGES: u64 = 10_000;

/// Minimum number of crashes per seed, counting power cuts and kills.
pub const CRASHES: u64 = 2;

/// Time limit for one phase of the workload.
const PHASE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long an armed power cut waits for its disk operation.
const CUT_TIMEOUT: Duration = Duration::from_millis(120);

impl Simulation {
    /// Runs the workload with crashes and fault injection.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn run_workload(&mut self) -> Result<(), Violation> {
        let crashes = CRASHES + self.rng.below(2);
        for at in 1..=crashes {
            self.run_until_confirmed(MESSAGES * at / (crashes + 1))?;
            let before = self.crashes();
            if self.rng.chance(1, 2) {
                self.run_until_power_cut(CUT_TIMEOUT)?;
            } else {
                self.end_process(CUT_TIMEOUT)?;
            }
            if self.crashes() == before {
                self.run_until_open()?;
                self.kill_broker();
            }
        }
        self.run_until_confirmed(MESSAGES)?;
        self.check_workload_complete()
    }

    /// Fails a run that ended early, since it would test less than intended.
    fn check_workload_complete(&self) -> Result<(), Violation> {
        let (messages, crashes) = (self.history.confirmed.confirmed(), self.crashes());
        if messages >= MESSAGES && crashes >= CRASHES {
            return Ok(());
        }
        let text = format!("{messages} messages were confirmed, and there were {crashes} crashes");
        Err(Violation::new("incomplete workload", text))
    }

    fn run_until_confirmed(&mut self, messages: u64) -> Result<(), Violation> {
        let until = self.events.now().instant.after(PHASE_TIMEOUT);
        let is_done = |sim: &Simulation| sim.history.confirmed.confirmed() >= messages;
        self.run_until(until, is_done).map(drop)
    }

    fn run_until_open(&mut self) -> Result<(), Violation> {
        let until = self.events.now().instant.after(PHASE_TIMEOUT);
        self.run_until(until, |sim| sim.broker.is_some()).map(drop)
    }

    fn crashes(&self) -> u64 {
        self.power_cuts() + self.counts.get("kills")
    }

    /// Stops fault injection and runs until all messages are sent, delivered and acked.
    ///
    /// # Errors
    /// An invariant is violated, for example a confirmed message is lost or dispatch stalls.
    pub fn drain(&mut self) -> Result<(), Violation> {
        const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
        const QUIET_PERIOD: Duration = Duration::from_millis(1500);
        self.draining = true;
        self.disk.clear_faults();
        self.free_disk_space();
        self.events.set_wall_offset(0);
        if self.has_policies {
            self.set_policies(Policies::default());
        }
        self.log(format_args!("fault injection stops"));
        let until = self.events.now().instant.after(DRAIN_TIMEOUT);
        let done = self.run_until_done(until)?;
        if done {
            self.run_for(QUIET_PERIOD)?;
        }
        // The dead-letter consumer may be slow: continue while dead letters keep arriving.
        let mut arrived = 0;
        while self.checker.dead_letters.finish().is_err()
            && arrived != self.checker.dead_letters.count()
        {
            arrived = self.checker.dead_letters.count();
            self.run_for(QUIET_PERIOD)?;
        }
        if self.checker.dead_letters.count() > 0 {
            // Give it time to ack the last ones.
            self.run_for(QUIET_PERIOD)?;
        }
        // The broker may be running maintenance on a log that no client has opened since the
        // restart.
        let until = self.events.now().instant.after(QUIET_PERIOD);
        self.run_until(until, |sim| {
            sim.broker.as_ref().is_none_or(SimBroker::is_quiescent)
        })?;
        self.history.confirmed.finish()?;
        self.checker.dead_letters.finish()?;
        let now = self.events.now();
        if let Some(broker) = &mut self.broker {
            let check_ctx = CheckContext {
                now,
                clock_was_set: self.history.clock_was_set,
                plan: &self.plan,
            };
            broker.check_drained(&check_ctx, &self.checker.model)?;
            let faults = ["fault: the disk is full", "fault: the disk is nearly full"];
            let fault_history = FaultHistory {
                crashes: u64::from(self.generation),
                disk_was_full: faults.iter().any(|fault| self.counts.get(fault) > 0),
            };
            broker.check_no_orphans(&self.plan, now, fault_history)?;
        }
        for topic in self
            .checker
            .terminations
            .terminated_topics()
            .filter(|_| done)
        {
            let mut clients = self.clients.iter();
            clients.try_for_each(|at| at.client.check_termination_seen(topic))?;
        }
        if !done {
            let exclusive_producers = self
                .exclusive_producers
                .iter()
                .map(|producer| format!("{producer:?}"));
            let pending = self.clients.iter().map(|at| at.client.describe_pending());
            let table = self.table_client.iter().filter(|client| !client.is_done());
            let pending = pending.chain(table.map(|client| format!("{client:?}")));
            let pending = pending.chain(self.transfers.iter().map(|it| it.describe_pending()));
            let pending: Vec<String> = pending.chain(exclusive_producers).collect();
            let text = format!(
                "still pending after draining for {DRAIN_TIMEOUT:?}: {}",
                pending.join("; ")
            );
            return Err(Violation::new("drain timeout", text));
        }
        Ok(())
    }

    fn run_until_done(&mut self, until: Instant) -> Result<bool, Violation> {
        const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(100);
        while self.events.now().instant < until {
            let next = until.min(self.events.now().instant.after(EXPIRY_CHECK_INTERVAL));
            if self.run_until(next, Simulation::is_done)? {
                return Ok(true);
            }
            let now = self.events.now();
            if let Some(broker) = &self.broker {
                broker.check_expiry(&self.plan, now, &mut self.history)?;
            }
        }
        Ok(false)
    }

    fn is_done(&self) -> bool {
        self.history.confirmed.is_complete()
            && self.clients.iter().all(|at| at.client.is_done())
            && self
                .exclusive_producers
                .iter()
                .all(ExclusiveProducer::is_done)
            && self.table_client.as_ref().is_none_or(TableClient::is_done)
            && self.transfers.is_none()
            && !self.has_deferred_messages()
    }

    /// Whether any messages are still delayed (including unconfirmed ones) or being dead-lettered.
    fn has_deferred_messages(&self) -> bool {
        let (broker, now) = (self.broker.as_ref(), self.events.now());
        broker.is_none_or(|broker| {
            broker.has_deferred_messages(&self.plan, now)
                || !broker.recreated_subscriptions_caught_up(&self.plan, now)
        })
    }

    /// Topic stats, for a failure report.
    #[must_use]
    pub fn stats_report(&self) -> String {
        self.broker.as_ref().map_or_else(
            || "the broker is not running".to_owned(),
            SimBroker::stats_report,
        )
    }
}
