//! Two or three regions in one thread: standalone brokers that replicate a topic to each other, and
//! an application whose consumer moves between them.
//!
//! `application` has the clients and the invariants, `network` the replicators' connections.

mod application;
mod network;

pub(crate) use application::is_application_session;

use crate::broker::{BrokerEffect, SimBroker};
use crate::counts::Counts;
use crate::event_queue::EventQueue;
use crate::link::Direction;
use crate::plan::Plan;
use crate::trace::{Trace, TraceMode};
use crate::violation::Violation;
use application::Application;
use hulse_events::replication::Remotes;
use hulse_events::{AdminOp, Policies};
use hulse_io::Rng;
use hulse_model::{Instant, SessionId};
use hulse_replicator::{NetworkRequest, ReplicationSettings};
use hulse_shard::{Shard, ShardSettings};
use hulse_sim_io::{SimDisk, SimRng};
use hulse_topic::{ReplicatedSubscriptionSettings, TopicSettings};
use network::Link;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const NAMES: [&str; 3] = ["east", "west", "north"];

const FAULTS_DURATION: Duration = Duration::from_secs(4);

/// How long healthy regions may take to catch up.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// The state of one run, fully determined by its seed.
pub struct RegionSimulation {
    plan: Plan,
    rng: SimRng,
    events: EventQueue<Event>,
    regions: Vec<Region>,
    /// By the id of the session at the receiving broker.
    links: BTreeMap<u64, Link>,
    last_link_id: u64,
    /// Until when the sending region cannot connect to the receiving one.
    partitions: BTreeMap<(usize, usize), Instant>,
    application: Application,
    trace: Trace,
    counts: Counts,
}

struct Region {
    disk: SimDisk,
    broker: Option<SimBroker>,
    /// Incremented when the broker exits.
    generation: u32,
}

/// A region's broker, from its start to its exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    region: usize,
    generation: u32,
}

#[derive(Debug)]
enum Event {
    Start(usize),
    Broker(Process, BrokerEffect),
    /// A shard's request to connect, once its delay has passed.
    Connect(Process, usize, NetworkRequest),
    Arrival(u64, Direction),
    ApplicationStep,
}

impl RegionSimulation {
    /// Creates a simulation with empty disks, without running it.
    #[must_use]
    pub fn new(seed: u64, shards: Option<usize>, trace_mode: TraceMode) -> RegionSimulation {
        let (mut plan, mut rng) = (Plan::from_seed(seed, shards), SimRng::new(seed));
        plan.deduplicates = rng.chance(3, 4);
        let count = 2 + rng.below(2) as usize;
        let region = |_| Region {
            disk: SimDisk::new(),
            broker: None,
            generation: 0,
        };
        let mut events = EventQueue::default();
        (0..count).for_each(|region| events.schedule_after(Duration::ZERO, Event::Start(region)));
        events.schedule_after(Duration::ZERO, Event::ApplicationStep);
        RegionSimulation {
            application: Application::new(count, plan.deduplicates),
            regions: (0..count).map(region).collect(),
            plan,
            rng,
            events,
            links: BTreeMap::new(),
            last_link_id: 0,
            partitions: BTreeMap::new(),
            trace: Trace::new(trace_mode),
            counts: Counts::default(),
        }
    }

    /// Publishes under faults, and waits until every region has caught up.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn run(&mut self) -> Result<(), Violation> {
        self.run_until("subscribe everywhere", Application::is_subscribed)?;
        self.application.set_publishing(true);
        let end = self.events.now().instant.after(FAULTS_DURATION);
        while self.events.now().instant < end {
            let pause = self.random_delay(Duration::from_millis(300));
            self.run_for(pause)?;
            self.inject_fault();
        }
        // A fault may have lost the last update, and only a new message causes another.
        self.run_until("recover", Application::is_replicated_since_fault)?;
        self.application.set_publishing(false);
        self.run_until("catch up", Application::is_replicated)?;
        // A snapshot need not cover what was in flight between two other regions.
        self.application.publish_one();
        self.run_until("follow the consumer", Application::is_consumed)
    }

    /// The event counts of this run.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counts.clone()
    }

    /// Numbers of confirmed and of acknowledged messages.
    #[must_use]
    pub fn confirmed(&self) -> (u64, u64) {
        self.application.totals()
    }

    /// The trace of this run.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// The application's state and the topic's statistics in each region.
    #[must_use]
    pub fn stats_report(&self) -> String {
        let brokers = self.regions.iter().map(|region| region.broker.as_ref());
        self.application.report(brokers)
    }

    fn run_until(
        &mut self,
        what: &str,
        is_done: fn(&Application) -> bool,
    ) -> Result<(), Violation> {
        let deadline = self.events.now().instant.after(RECOVERY_TIMEOUT);
        while !is_done(&self.application) {
            if self.events.now().instant > deadline {
                let text = format!("the regions did not {what} in {RECOVERY_TIMEOUT:?}");
                return Err(Violation::new("replication stalled", text));
            }
            self.run_for(Duration::from_millis(20))?;
        }
        Ok(())
    }

    fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let until = self.events.now().instant.after(duration);
        while let Some(event) = self.events.pop_next(until) {
            self.handle_event(event)?;
            (0..self.regions.len()).for_each(|region| self.route_outputs(region));
        }
        self.events.advance_to(until);
        Ok(())
    }

    fn inject_fault(&mut self) {
        let count = self.regions.len() as u64;
        let region = self.rng.below(count) as usize;
        let other = ((region as u64 + 1 + self.rng.below(count - 1)) % count) as usize;
        let duration = self.random_delay(Duration::from_millis(600));
        let until = self.events.now().instant.after(duration);
        let fault = match self.rng.below(9) {
            0 => {
                self.break_links(|link| link.is_between(region, other), None);
                "a link breaks"
            }
            1 => {
                self.break_links(|link| link.is_between(region, other), Some(until));
                "a link is half open"
            }
            2 => {
                self.partitions.insert((region, other), until);
                self.break_links(|link| link.is_between(region, other), None);
                "a remote is unreachable"
            }
            3 | 4 => {
                self.stall_links(region, other, until);
                "a link is slow"
            }
            5 => {
                self.regions[region].disk.kill();
                self.exit(region);
                "a broker is killed"
            }
            6 => {
                self.exit(region);
                self.regions[region].disk.restart(&mut self.rng);
                "a region loses power"
            }
            7 => {
                if let Some(broker) = &mut self.regions[region].broker {
                    broker.send_admin_op(self.application.topic(), AdminOp::Unload);
                }
                "the topic is unloaded"
            }
            _ => {
                self.application.move_consumer(region);
                "the consumer fails over"
            }
        };
        self.application.on_fault();
        self.counts.add_prefixed("fault: ", fault);
        self.log(format_args!(
            "{fault}: {} to {}",
            NAMES[region], NAMES[other]
        ));
    }

    fn start(&mut self, number: usize) -> Result<(), Violation> {
        let (plan, now, count) = (&self.plan, self.events.now(), self.regions.len());
        let region = &mut self.regions[number];
        if region.broker.is_some() {
            return Ok(());
        }
        let create = |settings| create_shard(settings, NAMES[number]);
        let mut broker = SimBroker::open_with(&region.disk, plan, region.generation, now, create)
            .map_err(|error| Violation::new("startup failed", error))?;
        let others = NAMES[..count].iter().filter(|name| **name != NAMES[number]);
        broker.set_policies(&Policies {
            replication: Some(Remotes::Known(others.map(|it| (*it).to_owned()).collect())),
            ..Policies::default()
        });
        region.broker = Some(broker);
        Ok(())
    }

    fn exit(&mut self, number: usize) {
        self.regions[number].broker = None;
        self.regions[number].generation += 1;
        self.application.on_broker_exit(number);
        self.break_links(|link| link.involves(number), None);
        let pause = self.random_delay(Duration::from_millis(200));
        self.events.schedule_after(pause, Event::Start(number));
    }

    fn process(&self, region: usize) -> Process {
        let generation = self.regions[region].generation;
        Process { region, generation }
    }

    /// `None` once that process has exited.
    fn broker(&mut self, process: Process) -> Option<&mut SimBroker> {
        let region = &mut self.regions[process.region];
        (region.broker.as_mut()).filter(|_| region.generation == process.generation)
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Start(region) => self.start(region)?,
            Event::Broker(process, effect) => self.run_broker(process, effect)?,
            Event::Connect(process, shard, request) => self.connect(process, shard, request),
            Event::Arrival(link, direction) => self.deliver(link, direction)?,
            Event::ApplicationStep => {
                let (now, rng) = (self.events.now(), &mut self.rng);
                for (number, region) in self.regions.iter_mut().enumerate() {
                    if let Some(broker) = &mut region.broker {
                        (self.application).step(number, broker, now, rng, &mut self.counts)?;
                    }
                }
                let pause = self.random_delay(Duration::from_millis(40));
                self.events.schedule_after(pause, Event::ApplicationStep);
            }
        }
        Ok(())
    }

    fn run_broker(&mut self, process: Process, effect: BrokerEffect) -> Result<(), Violation> {
        let now = self.events.now();
        let Some(broker) = self.broker(process) else {
            return Ok(());
        };
        match effect {
            BrokerEffect::ShardStep(shard) | BrokerEffect::ShardWake(shard, _) => {
                broker.step_shard_unchecked(shard, now);
            }
            BrokerEffect::BookieStep => broker.step_bookie(),
            BrokerEffect::ReaderStep => broker.step_reader()?,
            BrokerEffect::MetadataStep => broker.step_metadata(now),
            BrokerEffect::SessionEvents(id) => {
                broker.with_sessions(|sessions| sessions.handle_session_events(id, now));
            }
            BrokerEffect::SessionWake(id, _) => {
                broker.with_sessions(|sessions| sessions.handle_timeout(id, now));
            }
            BrokerEffect::Close(SessionId(id), reason) => {
                self.log(format_args!("link {id} is closed: {reason}"));
                self.break_link(id);
            }
            BrokerEffect::Report(text) => {
                self.log(format_args!("{}: {text}", NAMES[process.region]));
            }
        }
        Ok(())
    }

    /// Schedules a broker's effects and sends its frames.
    fn route_outputs(&mut self, region: usize) {
        let process = self.process(region);
        self.send_frames(process);
        let effects = self.broker(process).map(SimBroker::take_effects);
        for effect in effects.unwrap_or_default() {
            let at = match effect {
                BrokerEffect::ShardWake(_, at) | BrokerEffect::SessionWake(_, at) => at,
                _ => (self.events.now().instant).after(self.random_delay(self.plan.step_delay)),
            };
            self.events.schedule_at(at, Event::Broker(process, effect));
        }
    }

    fn log(&mut self, message: fmt::Arguments<'_>) {
        self.trace.log(self.events.now(), message);
    }

    fn random_delay(&mut self, max: Duration) -> Duration {
        Duration::from_nanos(self.rng.below(max.as_nanos() as u64 + 1))
    }
}

/// Keeps the plan's storage settings, but none of its limits and expiry times.
fn create_shard(mut settings: ShardSettings, cluster: &str) -> Shard {
    cluster.clone_into(&mut settings.cluster);
    settings.topic = Arc::new(TopicSettings {
        read_entries_max: 7,
        ack_save_delay: settings.topic.ack_save_delay,
        deduplication: settings.topic.deduplication,
        replicated_subscriptions: ReplicatedSubscriptionSettings {
            cluster: cluster.to_owned(),
            snapshot_interval: Duration::from_millis(100),
            snapshot_timeout: Duration::from_millis(700),
            cached_snapshots_max: 3,
            ..ReplicatedSubscriptionSettings::default()
        },
        ..TopicSettings::default()
    });
    let mut shard = Shard::new(settings);
    shard.enable_replication(ReplicationSettings {
        cluster: cluster.to_owned(),
        ..ReplicationSettings::default()
    });
    shard
}
