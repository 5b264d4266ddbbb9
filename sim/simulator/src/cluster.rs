//! A cluster in one thread: brokers, bookies on simulated disks and a modelled metadata store, with
//! the clients and checks of the single-broker [`Simulation`](crate::Simulation).
//!
//! Start with `workload`, then `broker`, `faults` and `operator`.

mod bookie_node;
mod bookie_tasks;
mod bookies;
mod broker;
mod broker_driver;
mod calls;
mod client_driver;
mod faults;
mod metadata;
mod operator;
mod repair;
mod restore;
mod shard_driver;
mod table_driver;
mod transfer_driver;
mod workload;

use crate::checks::copies::Copies;
use crate::checks::deduplication::DeduplicationChecker;
use crate::checks::ledger_ids::LedgerIds;
use crate::checks::owners::TopicOwner;
use crate::client::SimClient;
use crate::counts::Counts;
use crate::event_queue::EventQueue;
use crate::exclusive_producers::ExclusiveProducer;
use crate::history::History;
use crate::link::Stream;
use crate::plan::{ClusterPlan, Plan};
use crate::table_client::TableClient;
use crate::trace::{Trace, TraceMode};
use crate::transfers::Transfers;
use crate::violation::Violation;
use bookies::{Bookie, BookieConnection, BookieRequest};
use broker::{ClusterBroker, Input};
use hulse_client_core::ClientSettings;
use hulse_io::Rng;
use hulse_model::{Instant, SessionId};
use hulse_quorum::ConnectionId;
use hulse_sim_io::SimRng;
use metadata::{MetadataConnection, MetadataServer};
use restore::Restore;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// How long the metadata store keeps the session of a silent broker or bookie.
const SESSION_TIMEOUT: Duration = Duration::from_millis(300);

/// The name of the cluster.
const CLUSTER: &str = "simulated";

/// A defect of a store, which the checks must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Bookies do not fence a ledger that is being recovered.
    IgnoresFences,
    /// The metadata store omits other brokers' leases from its listings.
    HidesLeases,
}

/// The state of one cluster run, fully determined by its seed.
pub struct ClusterSimulation {
    plan: Plan,
    cluster: ClusterPlan,
    defect: Option<Defect>,
    rng: SimRng,
    events: EventQueue<Event>,
    metadata: MetadataServer,
    /// Until when the metadata store refuses all changes.
    store_full_until: Instant,
    restore: Restore,
    bookies: Vec<Bookie>,
    /// The bookies are full while one of them has one of these ledgers.
    filling: BTreeSet<i64>,
    ledger_ids: LedgerIds,
    copies: Copies,
    /// The running brokers by instance, which counts the starts of all brokers.
    processes: BTreeMap<u32, Process>,
    last_instance: u32,
    links: BTreeMap<u64, Link>,
    last_link_id: u64,
    clients: Vec<ClientSlot>,
    /// Each with the instance that it is connected to.
    exclusive_producers: Vec<(ExclusiveProducer, Option<u32>)>,
    exclusive_sessions: u64,
    /// `None` once they are done.
    transfers: Option<Box<Transfers>>,
    table_client: Option<TableClient>,
    /// The instance that serves the current round of the table client.
    table_instance: u32,
    calls: calls::Calls,
    history: History,
    /// By topic index.
    owners: Vec<TopicOwner>,
    trace: Trace,
    counts: Counts,
    draining: bool,
    /// When the last injected fault has no more direct effects.
    faults_end: Instant,
}

/// A running broker and the state of its surroundings.
struct Process {
    /// The index in its address, which a restart keeps.
    host: usize,
    broker: ClusterBroker,
    metadata: MetadataConnection,
    /// By shard and connection.
    bookie_connections: BTreeMap<(usize, ConnectionId), BookieConnection>,
    /// By bookie: until when traffic between it and this broker is held up.
    bookie_partitions: Vec<Instant>,
    /// Until when traffic between clients and this broker is held up.
    client_partition: Instant,
    /// While the process is paused, the events that it has yet to handle.
    paused: Option<Vec<ProcessEvent>>,
    is_draining: bool,
    /// Whether the restore key existed when the broker last looked.
    has_seen_restore: bool,
    /// By topic index: the generation in which this broker last owned it.
    generations: Vec<u32>,
}

struct ClientSlot {
    client: SimClient,
    link: Option<u64>,
    is_started: bool,
}

/// A client's connection. Its id is also its session id.
struct Link {
    client: usize,
    instance: u32,
    up: Stream,
    down: Stream,
}

#[derive(Debug)]
enum Event {
    /// Ignored once that instance has exited.
    Process(u32, ProcessEvent),
    StartBroker(usize),
    Resume(u32),
    MetadataStep(u32),
    ExpireSession(u64),
    BookieRequest(Box<BookieRequest>),
    ExpireBookie(usize),
    StartBookie(usize),
    /// Ignored unless the bookie has crashed this often.
    BookieTasks(usize, u32),
    RollBackDisk(usize),
    Maintenance,
    RestoreStep,
    ClientArrival(u64),
    ClientWake(usize),
    ClientConnect(usize),
    ClientStep(usize),
    ExclusiveProducerStep(usize),
    TableClientStep,
    TransferStep,
    /// Ignored if the call has a result.
    CallFails(u64),
    KillParticipant(u32),
    Fault,
}

/// An event that waits while its broker is paused.
#[derive(Debug)]
enum ProcessEvent {
    Input(Box<Input>),
    ShardStep(usize),
    Accept(SessionId),
    Arrival(u64),
    /// The broker finds out that this metadata session has ended.
    SessionLost(u64),
    MetadataReachable,
    NewSession,
    /// The restore key may have appeared or disappeared.
    RestoreKeyChanged,
}

impl ClusterSimulation {
    /// Creates a cluster with empty stores, without running it.
    #[must_use]
    pub fn new(
        seed: u64,
        shards: Option<usize>,
        defect: Option<Defect>,
        trace_mode: TraceMode,
    ) -> ClusterSimulation {
        let (plan, cluster) = (
            Plan::for_cluster(seed, shards),
            ClusterPlan::from_seed(seed),
        );
        let mut rng = SimRng::new(seed);
        let clients = plan.clients.iter().enumerate().map(|(number, client)| {
            // Some clients leave a silent broker at once, and the others stay with a former owner.
            let keepalive_ms = [120, 30_000][rng.below(2) as usize];
            let settings = ClientSettings {
                follow_lookups: true,
                keepalive_interval: Duration::from_millis(keepalive_ms),
                backoff_initial: Duration::from_millis(4 + number as u64),
                backoff_max: Duration::from_millis(100),
                ..SimClient::settings(number)
            };
            ClientSlot {
                client: SimClient::with_settings(&plan, client, settings),
                link: None,
                is_started: false,
            }
        });
        let exclusive_producers = (0..plan.exclusive_producers).filter_map(|at| {
            Some((
                ExclusiveProducer::new(plan.topics.last()?.clone(), at),
                None,
            ))
        });
        ClusterSimulation {
            clients: clients.collect(),
            exclusive_producers: exclusive_producers.collect(),
            exclusive_sessions: 0,
            transfers: plan.has_transfers.then(|| Transfers::new(seed)),
            table_client: TableClient::for_seed(seed),
            table_instance: 0,
            calls: calls::Calls::default(),
            history: History {
                deduplication: plan.deduplicates.then(DeduplicationChecker::default),
                ..History::default()
            },
            owners: plan.topics.iter().map(|_| TopicOwner::new(&plan)).collect(),
            bookies: (0..cluster.bookies).map(Bookie::new).collect(),
            filling: BTreeSet::new(),
            ledger_ids: LedgerIds::default(),
            copies: Copies::default(),
            store_full_until: Instant(0),
            restore: Restore::default(),
            plan,
            cluster,
            defect,
            rng,
            events: EventQueue::default(),
            metadata: MetadataServer::default(),
            processes: BTreeMap::new(),
            last_instance: 0,
            links: BTreeMap::new(),
            last_link_id: 0,
            trace: Trace::new(trace_mode),
            counts: Counts::default(),
            draining: false,
            faults_end: Instant(0),
        }
    }

    /// The event counts of this run.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = self.counts.clone();
        counts.add_many("messages received", self.history.received);
        counts.add_many("messages received again", self.history.redelivered);
        for process in self.processes.values() {
            counts.add_many("ensemble changes", process.broker.ensemble_changes());
        }
        counts
    }

    /// Numbers of confirmed messages and confirmed acks, according to the checkers.
    #[must_use]
    pub fn confirmed(&self) -> (u64, u64) {
        let acks = self
            .owners
            .iter()
            .map(|owner| owner.checker.acks_confirmed());
        (self.history.confirmed.confirmed(), acks.sum())
    }

    /// The trace of this run.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let until = self.now().after(duration);
        while let Some(event) = self.events.pop_next(until) {
            self.handle_event(event)?;
        }
        self.events.advance_to(until);
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Process(instance, event) => self.handle_process_event(instance, event)?,
            Event::StartBroker(host) => self.start_broker(host)?,
            Event::Resume(instance) => self.resume_broker(instance)?,
            Event::MetadataStep(instance) => self.step_metadata(instance),
            Event::ExpireSession(session) => self.expire_session(session),
            Event::BookieRequest(request) => self.serve_bookie_request(*request)?,
            Event::ExpireBookie(bookie) => self.update_registration(bookie),
            Event::StartBookie(bookie) => self.start_bookie(bookie)?,
            Event::BookieTasks(bookie, crashes) => self.run_bookie_tasks(bookie, crashes)?,
            Event::RollBackDisk(bookie) => self.roll_back_disk(bookie),
            Event::Maintenance => self.maintain(),
            Event::RestoreStep => self.step_restore()?,
            Event::ClientArrival(link) => self.deliver_to_client(link)?,
            Event::ClientWake(client) => {
                self.with_client(client, |client, ctx| client.handle_timeout(ctx))?
            }
            Event::ClientConnect(client) => self.connect_client(client)?,
            Event::ClientStep(client) => self.step_client(client)?,
            Event::ExclusiveProducerStep(number) => self.step_exclusive_producer(number)?,
            Event::TableClientStep => self.step_table_client()?,
            Event::TransferStep => self.step_transfers()?,
            Event::CallFails(id) => self.fail_call(id),
            Event::KillParticipant(instance) => self.kill_participant(instance),
            Event::Fault => self.inject_fault(),
        }
        Ok(())
    }

    fn now(&self) -> Instant {
        self.events.now().instant
    }

    fn log(&mut self, message: fmt::Arguments<'_>) {
        self.trace.log(self.events.now(), message);
    }

    /// A random duration of at most `max`.
    fn random_delay(&mut self, max: Duration) -> Duration {
        Duration::from_nanos(self.rng.below(max.as_nanos() as u64 + 1))
    }

    /// When a message that one server sends now would reach another.
    fn arrival_time(&mut self) -> Instant {
        let delay = self.plan.network.delay_min + self.random_delay(self.plan.step_delay);
        self.now().after(delay)
    }

    fn schedule_input(&mut self, at: Instant, instance: u32, input: Input) {
        let event = ProcessEvent::Input(Box::new(input));
        self.events.schedule_at(at, Event::Process(instance, event));
    }
}
