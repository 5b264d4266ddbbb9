//! Drives the brokers: starts and ends them, delivers their events and applies their outputs.

use super::broker::{ClusterBroker, Input, Output};
use super::{ClusterSimulation, Event, Process, ProcessEvent};
use crate::broker::{BrokerEffect, Sessions};
use crate::checks::owners::check_leases;
use crate::link::Arrival;
use crate::violation::Violation;
use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_model::paths::ledgers::ROOT;
use hulse_model::{Instant, SessionId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The least time until a timer fires, so that time passes even if a deadline is always due.
const TIMER_RESOLUTION: Duration = Duration::from_micros(50);

impl ClusterSimulation {
    pub(super) fn start_broker(&mut self, host: usize) -> Result<(), Violation> {
        self.last_instance += 1;
        let (instance, now) = (self.last_instance, self.events.now());
        let plans = (&self.plan, &self.cluster);
        let process = Process {
            host,
            broker: ClusterBroker::start(plans, (host, instance), now, &mut self.rng),
            metadata: self.metadata.connect(),
            bookie_connections: BTreeMap::new(),
            bookie_partitions: vec![Instant(0); self.bookies.len()],
            client_partition: Instant(0),
            paused: None,
            is_draining: false,
            has_seen_restore: self.metadata.exists(&restore_path(ROOT)),
            generations: vec![0; self.plan.topics.len()],
        };
        self.processes.insert(instance, process);
        self.counts.add("broker starts");
        self.log(format_args!("broker {instance} starts on host {host}"));
        self.apply_outputs(instance)
    }

    /// Ends a process and schedules the next one on its host. Its session ends after `expiry`.
    pub(super) fn end_broker(&mut self, instance: u32, expiry: Duration, downtime: Duration) {
        self.interrupt_metadata_changes(instance);
        let Some(process) = self.processes.remove(&instance) else {
            return;
        };
        self.counts
            .add_many("ensemble changes", process.broker.ensemble_changes());
        for owner in &mut self.owners {
            owner.on_broker_exit(instance);
        }
        let links = self
            .links
            .iter()
            .filter(|(_, link)| link.instance == instance);
        for id in links.map(|(id, _)| *id).collect::<Vec<u64>>() {
            self.break_link(id);
        }
        let session = process.metadata.session();
        self.events
            .schedule_after(expiry, Event::ExpireSession(session));
        self.events
            .schedule_after(downtime, Event::StartBroker(process.host));
        self.faults_end = self.faults_end.max(self.now().after(expiry.max(downtime)));
    }

    pub(super) fn resume_broker(&mut self, instance: u32) -> Result<(), Violation> {
        let process = self.processes.get_mut(&instance);
        let Some(events) = process.and_then(|process| process.paused.take()) else {
            return Ok(());
        };
        self.log(format_args!("broker {instance} resumes"));
        let mut events = events.into_iter();
        events.try_for_each(|event| self.handle_process_event(instance, event))
    }

    pub(super) fn handle_process_event(
        &mut self,
        instance: u32,
        event: ProcessEvent,
    ) -> Result<(), Violation> {
        let now = self.events.now();
        let Some(process) = self.processes.get_mut(&instance) else {
            return Ok(());
        };
        if let Some(waiting) = &mut process.paused {
            waiting.push(event);
            return Ok(());
        }
        let broker = &mut process.broker;
        match event {
            ProcessEvent::Input(input) => broker.handle(now, *input),
            ProcessEvent::ShardStep(shard) => self.step_shard(instance, shard)?,
            ProcessEvent::Accept(id) => {
                broker.with_sessions(now, |sessions| sessions.handle_connect(id, now))
            }
            ProcessEvent::Arrival(id) => {
                match self.links.get_mut(&id).and_then(|link| link.up.take()) {
                    Some(Arrival::Bytes(bytes)) => {
                        broker.with_sessions(now, |sessions| {
                            sessions.handle_bytes(SessionId(id), &bytes, now)
                        });
                    }
                    Some(Arrival::End) => {
                        broker.with_sessions(now, |sessions| {
                            sessions.handle_disconnect(SessionId(id), now)
                        });
                        self.end_down_stream(id);
                    }
                    None => {}
                }
            }
            ProcessEvent::SessionLost(session) => self.report_lost_session(instance, session),
            ProcessEvent::MetadataReachable => self.end_metadata_partition(instance),
            ProcessEvent::NewSession => self.reconnect_metadata(instance),
            ProcessEvent::RestoreKeyChanged => self.follow_restore_key(instance),
        }
        self.apply_outputs(instance)
    }

    pub(super) fn apply_outputs(&mut self, instance: u32) -> Result<(), Violation> {
        loop {
            self.flush_frames(instance);
            let process = self.processes.get_mut(&instance);
            let outputs = process.map_or_else(Vec::new, |process| process.broker.take_outputs());
            if outputs.is_empty() {
                return Ok(());
            }
            for output in outputs {
                self.apply_output(instance, output)?;
            }
        }
    }

    fn apply_output(&mut self, instance: u32, output: Output) -> Result<(), Violation> {
        match output {
            Output::Broker(effect) => self.apply_broker_effect(instance, effect),
            Output::WakeAt(at, input) => {
                self.schedule_input(at.max(self.now().after(TIMER_RESOLUTION)), instance, input);
            }
            Output::Metadata(caller, request) => self.submit_metadata(instance, caller, request),
            Output::Bookie(shard, effect) => self.apply_bookie_effect(instance, shard, effect),
            Output::Acquired => return self.check_exclusion(),
            Output::LedgerCreated(ledger) => {
                (self.ledger_ids).on_created(instance, ledger, self.restore.is_unaccepted());
            }
            Output::Call(shard, call) => self.start_call(instance, shard, call),
            Output::CallReply(event) => self.on_call_reply(instance, event),
            Output::Count(name) => self.counts.add(name),
            Output::Left => {
                self.counts.add("brokers drained");
                self.log(format_args!("broker {instance} has drained and exits"));
                let downtime = self.random_delay(Duration::from_millis(200));
                self.end_broker(instance, Duration::ZERO, downtime);
            }
        }
        Ok(())
    }

    fn apply_broker_effect(&mut self, instance: u32, effect: BrokerEffect) {
        let step = |shard| Event::Process(instance, ProcessEvent::ShardStep(shard));
        match effect {
            BrokerEffect::ShardStep(shard) => {
                let delay = self.random_delay(self.plan.step_delay / 4);
                self.events.schedule_after(delay, step(shard));
            }
            BrokerEffect::ShardWake(shard, at) => {
                let at = at.max(self.now().after(TIMER_RESOLUTION));
                self.events.schedule_at(at, step(shard));
            }
            BrokerEffect::SessionEvents(session) => {
                let delay = self.random_delay(self.plan.step_delay / 4);
                self.schedule_input(
                    self.now().after(delay),
                    instance,
                    Input::SessionEvents(session),
                );
            }
            BrokerEffect::SessionWake(session, at) => {
                self.schedule_input(at, instance, Input::SessionWake(session))
            }
            BrokerEffect::Close(SessionId(id), reason) => {
                self.counts.add("connections closed by the broker");
                self.log(format_args!(
                    "broker {instance} closes connection {id}: {reason}"
                ));
                self.flush_frames(instance);
                self.end_down_stream(id);
            }
            BrokerEffect::Report(text) => {
                self.counts.add("reports to the operator");
                self.log(format_args!("broker {instance} reports: {text}"));
            }
            BrokerEffect::BookieStep | BrokerEffect::ReaderStep | BrokerEffect::MetadataStep => {
                unreachable!("a broker in a cluster has no embedded stores")
            }
        }
    }

    fn check_exclusion(&self) -> Result<(), Violation> {
        let mut live = Vec::new();
        for (instance, process) in &self.processes {
            let leases = process.broker.leases().iter();
            let leases = leases.filter(|(lease, _)| self.metadata.exists(lease));
            live.extend(leases.map(|(_, bundle)| (*instance, bundle)));
        }
        check_leases(&live)
    }

    /// Writes pending frames to their streams, up to each stream's capacity.
    fn flush_frames(&mut self, instance: u32) {
        let now = self.events.now();
        let Some(Process { broker, .. }) = self.processes.get_mut(&instance) else {
            return;
        };
        let (capacity, network) = (self.plan.limits.in_flight_bytes_max, &self.plan.network);
        broker.with_sessions(now, |sessions: &mut Sessions| {
            for session in sessions.writers() {
                let Some(link) = self.links.get_mut(&session.0) else {
                    continue;
                };
                while link.down.has_capacity(capacity)
                    && let Some(frame) = sessions.take_frame(session)
                {
                    for at in link.down.send(now.instant, frame, network, &mut self.rng) {
                        self.events.schedule_at(at, Event::ClientArrival(session.0));
                    }
                }
                sessions.frames_written(session, now);
            }
        });
    }

    /// Closes the broker's side of a connection. Data already sent still arrives.
    fn end_down_stream(&mut self, id: u64) {
        let now = self.now();
        if let Some(link) = self.links.get_mut(&id)
            && let Some(at) = link.down.close(now, &self.plan.network, &mut self.rng)
        {
            self.events.schedule_at(at, Event::ClientArrival(id));
        }
    }
}
