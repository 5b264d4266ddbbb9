//! The workload of transactions. One worker writes orders. The others consume them and, in the same
//! transaction, write a debit and a credit for each. Auditors read those.
//!
//! Like the table client, they send commands directly to the shards, and have topics and random
//! numbers of their own. [`TransactionChecker`] is their only checker.

mod auditor;
mod entries;
mod handle;
mod worker;

use crate::checks::transactions::{Book, SUBSCRIPTIONS, TransactionChecker};
use crate::counts::Counts;
use crate::trace::Trace;
use crate::violation::Violation;
use auditor::Auditor;
use hulse_events::transactions::{COORDINATOR_TOPIC, coordinator_topic};
use hulse_events::{AckKind, SessionEvent, SubscriptionType, ToTopic};
use hulse_io::Rng;
use hulse_model::{Instant, Now, SessionId, TopicName, paths};
use hulse_sim_io::SimRng;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use worker::Worker;

/// The time between two steps.
pub const STEP_INTERVAL: Duration = Duration::from_millis(3);

/// The session of calls from other brokers. Those of the workload follow it.
pub const CALL_SESSION: SessionId = SessionId(1 << 57);

const COORDINATORS: u64 = 2;

/// Whether a session belongs to this workload.
#[must_use]
pub fn is_transfer_session(session: SessionId) -> bool {
    (CALL_SESSION.0..CALL_SESSION.0 << 1).contains(&session.0)
}

/// The topics of the workload and of the coordinators.
pub fn topics() -> impl Iterator<Item = TopicName> {
    let books = [Book::Orders, Book::Debits, Book::Credits].map(topic_of);
    (0..COORDINATORS).filter_map(coordinator_topic).chain(books)
}

fn topic_of(book: Book) -> TopicName {
    TopicName::parse(&format!("persistent://public/default/{book:?}")).expect("the name is valid")
}

/// The metadata that the coordinators need, by path.
#[must_use]
pub fn coordinator_keys(cluster: &str) -> [(String, String); 3] {
    let topic = TopicName::parse(COORDINATOR_TOPIC).expect("the name is valid");
    let bundles =
        json!({"boundaries": ["0x00000000", "0x80000000", "0xffffffff"], "numBundles": 2});
    [
        (
            "/admin/policies/pulsar".to_owned(),
            json!({"adminRoles": [], "allowedClusters": [cluster]}),
        ),
        (
            paths::policies(topic.namespace()),
            json!({"replication_clusters": [cluster], "bundles": bundles}),
        ),
        (
            paths::partitioned(&topic),
            json!({"partitions": COORDINATORS}),
        ),
    ]
    .map(|(path, value)| (path, value.to_string()))
}

/// A broker process that serves a topic, or believes so.
#[derive(Clone, Debug)]
pub struct Route {
    /// The process.
    pub instance: u32,
    /// Its lease; empty in standalone.
    pub lease: String,
}

/// The brokers of a simulation.
pub trait Brokers {
    /// Looks a topic up.
    fn find(&mut self, topic: &TopicName) -> Option<Route>;
    /// Whether no other broker can have taken over.
    fn is_owner(&self, route: &Route) -> bool;
    /// Queues a command, unless the process has exited.
    fn send(&mut self, route: &Route, command: ToTopic);
    /// The events of a session since the last call; `None` if the process has exited.
    fn receive(&mut self, route: &Route, session: SessionId) -> Option<Vec<SessionEvent>>;
    /// The trace and the counters of the run.
    fn records(&mut self) -> (&mut Trace, &mut Counts);
}

/// The clients and what they know.
pub struct Transfers {
    workers: Vec<Worker>,
    auditors: [Auditor; 3],
    shared: Shared,
    /// When a worker last had a transaction, or could begin one for new orders.
    busy_at: Instant,
    is_done: bool,
}

struct Shared {
    rng: SimRng,
    checker: TransactionChecker,
    /// Numbers sessions, requests and messages.
    last_id: u64,
    /// Nothing is sent until all subscriptions exist.
    subscribed: BTreeSet<usize>,
}

struct Context<'a> {
    brokers: &'a mut dyn Brokers,
    shared: &'a mut Shared,
    now: Now,
    draining: bool,
}

impl Context<'_> {
    fn next_id(&mut self) -> u64 {
        self.shared.last_id += 1;
        self.shared.last_id
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.shared.rng.below(limit)
    }

    /// True once in this many calls, and never during the drain.
    fn misbehaves(&mut self, once_in: u64) -> bool {
        !self.draining && self.below(once_in) == 0
    }

    fn count(&mut self, name: &str) {
        self.brokers.records().1.add(name);
    }

    fn log(&mut self, message: std::fmt::Arguments<'_>) {
        self.brokers.records().0.log(self.now, message);
    }

    fn has_subscriptions(&self) -> bool {
        self.shared.subscribed.len() == SUBSCRIPTIONS.len()
    }
}

impl Transfers {
    /// The clients of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Box<Transfers> {
        // The seeds that have this workload take turns.
        let (kind, acks, count) = [
            (SubscriptionType::Exclusive, AckKind::Individual, 1),
            (SubscriptionType::Shared, AckKind::Individual, 3),
            (SubscriptionType::Exclusive, AckKind::Cumulative, 1),
            (SubscriptionType::KeyShared, AckKind::Individual, 3),
            (SubscriptionType::Failover, AckKind::Individual, 2),
        ][((seed + 1) / 8 % 5) as usize];
        let workers = (1..=count).map(|at| Worker::for_transfers(at % COORDINATORS, kind, acks));
        Box::new(Transfers {
            workers: workers.chain([Worker::for_orders(0)]).collect(),
            auditors: Auditor::all(),
            shared: Shared {
                rng: SimRng::new(seed ^ 0x7478_6e00_0000),
                checker: TransactionChecker::default(),
                last_id: 0,
                subscribed: BTreeSet::new(),
            },
            busy_at: Instant(0),
            is_done: false,
        })
    }

    /// Handles the events of all sessions, and sends the next commands.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn step(
        &mut self,
        brokers: &mut dyn Brokers,
        now: Now,
        draining: bool,
    ) -> Result<(), Violation> {
        let ctx = &mut Context {
            brokers,
            shared: &mut self.shared,
            now,
            draining,
        };
        for worker in &mut self.workers {
            worker.step(ctx)?;
        }
        for auditor in &mut self.auditors {
            auditor.step(ctx)?;
        }
        if !draining || !self.workers.iter().all(Worker::is_idle) {
            self.busy_at = now.instant;
        }
        if self
            .workers
            .iter()
            .all(|it| it.has_drained_since(self.busy_at))
            && self
                .auditors
                .iter()
                .all(|it| it.has_drained_since(self.busy_at))
        {
            ctx.shared.checker.finish()?;
            self.workers.iter_mut().for_each(|it| it.close(ctx));
            self.auditors.iter_mut().for_each(|it| it.close(ctx));
            self.is_done = true;
        }
        Ok(())
    }

    /// Whether no backlog is left and the balances add up. It then needs no more steps.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Describes the clients, for a failure report.
    #[must_use]
    pub fn describe_pending(&self) -> String {
        format!("transfers: {:?} {:?}", self.workers, self.auditors)
    }
}
