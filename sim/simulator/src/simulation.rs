//! The simulation: the broker, its clients, their connections and the event queue that drives
//! virtual time.

mod admin;
mod broker_driver;
mod client_driver;
mod disk_space;
mod faults;
mod outage;
mod slow_disk;
mod transfer_driver;
mod workload;

use crate::broker::SimBroker;
use crate::checks::deduplication::DeduplicationChecker;
use crate::checks::expiry::ExpiryChecker;
use crate::checks::shard_checker::ShardChecker;
use crate::client::{Context, SimClient};
use crate::counts::Counts;
use crate::event_queue::EventQueue;
use crate::exclusive_producers::ExclusiveProducer;
use crate::history::History;
use crate::link::{Direction, Stream};
use crate::plan::Plan;
use crate::power_cuts::name_of_sync;
use crate::table_client::{STEP_INTERVAL, TableClient};
use crate::trace::{Trace, TraceMode};
use crate::transfers::Transfers;
use crate::violation::Violation;
pub use faults::FaultLevel;
use hulse_io::Rng;
use hulse_model::{Instant, SessionId};
use hulse_sim_io::{SimDisk, SimRng};
use slow_disk::DiskStall;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The state of one run, fully determined by its seed.
pub struct Simulation {
    plan: Plan,
    rng: SimRng,
    events: EventQueue<Event>,
    disk: SimDisk,
    broker: Option<SimBroker>,
    /// Incremented on each broker start.
    generation: u32,
    links: BTreeMap<u64, Link>,
    last_link_id: u64,
    clients: Vec<ClientSlot>,
    exclusive_producers: Vec<ExclusiveProducer>,
    exclusive_sessions: u64,
    /// `None` once they are done.
    transfers: Option<Box<Transfers>>,
    table_client: Option<TableClient>,
    /// Whether an admin action has set namespace policies that are still in effect.
    has_policies: bool,
    history: History,
    checker: ShardChecker,
    trace: Trace,
    counts: Counts,
    fault_level: FaultLevel,
    draining: bool,
    /// Whether the broker is starting; read by the disk hooks.
    opening: Arc<AtomicBool>,
    syncs: Arc<Mutex<Counts>>,
    skipped_sync: Option<String>,
    /// Whether the next outage is a process kill rather than a power cut.
    outage_is_kill: bool,
    /// Whether a fault currently limits disk space.
    disk_is_limited: bool,
    disk_stall: DiskStall,
    /// Number of syncs skipped so far.
    skips: Arc<AtomicU64>,
}

struct ClientSlot {
    client: SimClient,
    link: Option<u64>,
    /// Whether the client's application has started.
    is_started: bool,
}

/// A connection. Its id is also its session id.
struct Link {
    client: usize,
    generation: u32,
    up: Stream,
    down: Stream,
}

#[derive(Clone, Debug)]
enum Event {
    ShardStep(u32, usize),
    BookieStep(u32),
    ReaderStep(u32),
    MetadataStep(u32),
    PrepareSegment(u32),
    SessionEvents(u32, SessionId),
    SessionWake(u32, SessionId),
    Arrival(u64, Direction),
    ShutDownShards(u32),
    ClientWake(usize),
    ClientConnect(usize),
    ClientStep(usize),
    StartBroker,
    FreeDiskSpace,
    EndDiskStall,
    CheckDiskSpace(u32),
    AdminStep,
    ExclusiveProducerStep(usize),
    TableClientStep,
    TransferStep,
}

impl Simulation {
    /// Creates a simulation with an empty disk, without running it.
    #[must_use]
    pub fn new(
        seed: u64,
        shards: Option<usize>,
        fault_level: FaultLevel,
        trace_mode: TraceMode,
    ) -> Simulation {
        let plan = Plan::from_seed(seed, shards);
        let clients = plan.clients.iter().enumerate();
        let clients = clients.map(|(number, client)| ClientSlot {
            client: SimClient::new(&plan, client, number),
            link: None,
            is_started: false,
        });
        let history = History {
            deduplication: plan.deduplicates.then(DeduplicationChecker::default),
            expiry: plan.has_ttl().then(|| ExpiryChecker::new(plan.message_ttl)),
            ..History::default()
        };
        let checker = ShardChecker::new(&plan);
        let exclusive_topic = plan.topics.last();
        let exclusive_producers = (0..plan.exclusive_producers)
            .filter_map(|at| Some(ExclusiveProducer::new(exclusive_topic?.clone(), at)));
        let mut sim = Simulation {
            clients: clients.collect(),
            exclusive_producers: exclusive_producers.collect(),
            exclusive_sessions: 0,
            transfers: plan.has_transfers.then(|| Transfers::new(seed)),
            table_client: TableClient::for_seed(seed),
            has_policies: false,
            plan,
            rng: SimRng::new(seed),
            events: EventQueue::default(),
            disk: SimDisk::new(),
            broker: None,
            generation: 0,
            links: BTreeMap::new(),
            last_link_id: 0,
            history,
            checker,
            trace: Trace::new(trace_mode),
            counts: Counts::default(),
            fault_level,
            draining: false,
            opening: Arc::new(AtomicBool::new(false)),
            syncs: Arc::new(Mutex::new(Counts::default())),
            skipped_sync: None,
            outage_is_kill: false,
            disk_is_limited: false,
            disk_stall: DiskStall::default(),
            skips: Arc::new(AtomicU64::new(0)),
        };
        sim.trace.log(
            sim.events.now(),
            format_args!("seed {seed}: {:?}", sim.plan),
        );
        let many_consumers = u64::from(sim.plan.has_many_consumers);
        sim.counts
            .add_many("subscriptions with many consumers", many_consumers);
        sim.events
            .schedule_after(Duration::ZERO, Event::StartBroker);
        sim.schedule_admin_step();
        if sim.transfers.is_some() {
            sim.events
                .schedule_after(Duration::ZERO, Event::TransferStep);
        }
        if sim.table_client.is_some() {
            sim.events
                .schedule_after(STEP_INTERVAL, Event::TableClientStep);
        }
        for producer in 0..sim.exclusive_producers.len() {
            let soon = Duration::from_millis(2);
            sim.events
                .schedule_after(soon, Event::ExclusiveProducerStep(producer));
        }
        for client in 0..sim.clients.len() {
            sim.events
                .schedule_after(Duration::from_millis(1), Event::ClientConnect(client));
            sim.events
                .schedule_after(Duration::from_millis(2), Event::ClientStep(client));
        }
        sim
    }

    /// Runs for the given virtual time.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let until = self.events.now().instant.after(duration);
        self.run_until(until, |_| false).map(drop)
    }

    /// Runs until the deadline or until `is_done` holds. Returns whether it held.
    pub(crate) fn run_until(
        &mut self,
        until: Instant,
        is_done: impl Fn(&Simulation) -> bool,
    ) -> Result<bool, Violation> {
        while !is_done(self) {
            let Some(event) = self.events.pop_next(until) else {
                self.events.advance_to(until);
                return Ok(false);
            };
            self.handle_event(event)?;
        }
        Ok(true)
    }

    /// The event counts of this run.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = self.counts.clone();
        counts.add_many("messages received", self.history.received);
        counts.add_many("messages received again", self.history.redelivered);
        counts.add_many("dead letters delivered", self.checker.dead_letters.count());
        let (ended, kept) = self.checker.unsubscribes.counts();
        counts.add_many("subscriptions deleted", ended);
        counts.add_many("subscriptions not deleted", kept);
        let (deleted, rejected) = self.checker.deletions.counts();
        counts.add_many("topics deleted", deleted);
        counts.add_many("topics not deleted", rejected);
        let notified = self.checker.terminations.count();
        counts.add_many("end-of-topic notifications", notified);
        if let Some(expiry) = &self.history.expiry {
            counts.add_many("messages expired undelivered", expiry.count());
        }
        if let Ok(syncs) = self.syncs.lock() {
            counts.merge(&syncs);
        }
        counts
    }

    /// Numbers of confirmed messages and confirmed acks, according to the checkers.
    #[must_use]
    pub fn confirmed(&self) -> (u64, u64) {
        (
            self.history.confirmed.confirmed(),
            self.checker.acks_confirmed(),
        )
    }

    /// The trace of this run.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// Turns syncs with this name into no-ops that report success. Most power cuts then follow soon
    /// after one.
    pub fn skip_syncs(&mut self, name: String) {
        self.skipped_sync = Some(name.clone());
        let skips = Arc::clone(&self.skips);
        self.watch_syncs(move |sync| {
            let skipped = sync == name;
            skips.fetch_add(u64::from(skipped), Ordering::Relaxed);
            skipped
        });
    }

    /// Counts every sync by name, from now on.
    pub fn count_syncs(&mut self) {
        let counted = Arc::clone(&self.syncs);
        self.watch_syncs(move |name| {
            if let Ok(mut counts) = counted.lock() {
                counts.add(&format!("sync: {name}"));
            }
            false
        });
    }

    fn watch_syncs(&self, skip: impl Fn(&str) -> bool + Send + 'static) {
        let opening = Arc::clone(&self.opening);
        self.disk.disable_sync(Box::new(move |sync| {
            name_of_sync(sync, opening.load(Ordering::Relaxed)).is_some_and(|name| skip(&name))
        }));
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::StartBroker => self.start_broker()?,
            Event::ClientWake(client) => {
                self.with_client(client, |client, ctx| client.handle_timeout(ctx))?
            }
            Event::ClientConnect(client) => self.connect_client(client)?,
            Event::ClientStep(client) => self.step_client(client)?,
            Event::Arrival(link, Direction::Down) => self.deliver_to_client(link)?,
            Event::Arrival(link, Direction::Up) => self.deliver_to_broker(link),
            Event::ShardStep(generation, shard) if generation == self.generation => {
                self.step_shard(shard)?
            }
            Event::BookieStep(generation) if generation == self.generation => {
                self.with_broker(|broker, _| broker.step_bookie())
            }
            Event::ReaderStep(generation) if generation == self.generation => self.step_reader()?,
            Event::MetadataStep(generation) if generation == self.generation => {
                self.with_broker(|broker, now| broker.step_metadata(now))
            }
            Event::PrepareSegment(generation) if generation == self.generation => {
                self.prepare_segment()
            }
            Event::ShutDownShards(generation) if generation == self.generation => {
                self.shut_down_shards()
            }
            Event::AdminStep => self.step_admin(),
            Event::ExclusiveProducerStep(number) => self.step_exclusive_producer(number),
            Event::TableClientStep => self.step_table_client()?,
            Event::TransferStep => self.step_transfers()?,
            Event::FreeDiskSpace => self.free_disk_space(),
            Event::EndDiskStall => self.end_disk_stall(),
            Event::CheckDiskSpace(generation) if generation == self.generation => {
                self.check_disk_space()
            }
            Event::SessionEvents(generation, session) if generation == self.generation => {
                self.with_sessions(|sessions, now| sessions.handle_session_events(session, now));
            }
            Event::SessionWake(generation, session) if generation == self.generation => {
                self.with_sessions(|sessions, now| sessions.handle_timeout(session, now));
            }
            // The event belongs to an earlier broker generation.
            _ => return Ok(()),
        }
        self.poll_outage()?;
        self.poll_shutdown()?;
        self.apply_broker_effects()
    }

    fn with_client(
        &mut self,
        number: usize,
        act: impl FnOnce(&mut SimClient, &mut Context<'_>) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let Some(slot) = self.clients.get_mut(number) else {
            return Ok(());
        };
        let mut ctx = Context {
            now: self.events.now(),
            rng: &mut self.rng,
            history: &mut self.history,
            counts: &mut self.counts,
            draining: self.draining,
            number,
            trace: &mut self.trace,
        };
        act(&mut slot.client, &mut ctx)?;
        self.apply_client_effects(number)
    }

    fn log(&mut self, message: fmt::Arguments<'_>) {
        self.trace.log(self.events.now(), message);
    }

    /// A random duration of at most `max`.
    fn random_delay(&mut self, max: Duration) -> Duration {
        Duration::from_nanos(self.rng.below(max.as_nanos() as u64 + 1))
    }
}
