//! Async access to bundle ownership.

use super::bundle_load;
use super::driver::Command;
use super::probe::Prober;
use crate::shard_client::ShardClient;
use crate::threads::shard_inbox::ShardInbox;
use hulse_load_manager::{SplitAlgorithm, split_boundaries};
use hulse_model::{Bundle, Bundles, NamespaceName, TopicName};
use hulse_ownership::{
    Assign, BrokerAddress, ClusterCounters, ClusterError, Input, Ownership, Request, Response,
    Route, Target,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep};

/// This broker's view of its cluster. Clones share it.
#[derive(Clone)]
pub struct ClusterHandle(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub id: String,
    pub settings: watch::Sender<hulse_ownership::Settings>,
    pub commands: UnboundedSender<Command>,
    pub status: watch::Receiver<ClusterStatus>,
    pub prober: Prober,
    /// A permit for each lookup that may wait for the successor of a dead broker.
    pub waiting_lookups: Semaphore,
    /// Only its lookup counts are used.
    pub lookups: Mutex<ClusterCounters>,
    pub shard_client: Arc<ShardClient>,
    pub inboxes: Vec<Arc<ShardInbox>>,
}

/// This broker's role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus {
    /// It has a metadata session and is registered.
    pub is_joined: bool,
    /// It is the leader.
    pub is_leader: bool,
    /// The bundles that its shards serve.
    pub owned: BTreeSet<Bundle>,
    /// It waits for an earlier registration with its id to expire.
    pub is_id_taken: bool,
    /// It has drained and is about to stop.
    pub has_left: bool,
}

/// The cluster as this broker last read it.
#[derive(Clone, Debug)]
pub struct ClusterSnapshot {
    /// The registered brokers, ordered by id.
    pub brokers: Vec<Arc<BrokerAddress>>,
    /// The leader, unless an election is under way.
    pub leader: Option<Arc<BrokerAddress>>,
    /// The id of the owner of each bundle that has one.
    pub owners: BTreeMap<Bundle, String>,
    /// This broker's `LocalBrokerData`.
    pub load_report: serde_json::Value,
    /// This broker's counters.
    pub counters: ClusterCounters,
}

impl ClusterHandle {
    /// This broker's id, `host:webServicePort`.
    pub fn broker_id(&self) -> &str {
        &self.0.id
    }

    /// Whether this broker has a metadata session and is registered.
    pub fn is_joined(&self) -> bool {
        self.0.status.borrow().is_joined
    }

    pub(crate) fn change_settings(&self, settings: &hulse_ownership::Settings) {
        self.0.settings.send_replace(settings.clone());
        self.send(Command::SettingsChanged);
    }

    /// Whether this broker is the leader.
    pub fn is_leader(&self) -> bool {
        self.0.status.borrow().is_leader
    }

    /// The bundles that this broker serves, in order.
    pub fn owned_bundles(&self) -> Vec<Bundle> {
        self.0.status.borrow().owned.iter().cloned().collect()
    }

    /// Whether this broker serves the bundle of a topic.
    pub fn owns(&self, topic: &TopicName) -> bool {
        let status = self.0.status.borrow();
        status.owned.iter().any(|bundle| bundle.contains(topic))
    }

    /// Follows this broker's role and bundles.
    pub fn subscribe(&self) -> watch::Receiver<ClusterStatus> {
        self.0.status.clone()
    }

    /// Finds the broker for a topic or bundle. Waits while the bundle moves, and while the broker to
    /// name appears to have died, until its session expires and another takes over.
    pub async fn lookup(&self, target: Target, assign: Assign) -> Result<Route, ClusterError> {
        let result = self.find_live_broker(target, assign).await;
        self.lookups().count_lookup(&result);
        result
    }

    async fn find_live_broker(
        &self,
        target: Target,
        assign: Assign,
    ) -> Result<Route, ClusterError> {
        let deadline = Instant::now() + self.0.settings.borrow().lookup_timeout;
        let mut dead: Option<Arc<BrokerAddress>> = None;
        loop {
            let response = self.request(Request::Lookup(target.clone(), assign));
            let Response::Route(route) = response.await? else {
                unreachable!("a lookup is answered with a route");
            };
            let broker = match &route {
                Route::Owner(broker) | Route::Redirect { broker, .. } => Some(broker),
                _ => None,
            };
            if let Some(replaced) = dead.take_if(|dead| broker.is_none_or(|it| it.id != dead.id)) {
                self.0.prober.forget(&replaced);
            }
            let Some(broker) = broker else {
                return Ok(route);
            };
            if !self.0.prober.appears_dead(broker).await {
                return Ok(route);
            }
            if Instant::now() >= deadline {
                let text = format!("Broker {} refuses connections, try again", broker.id);
                return Err(ClusterError::Unavailable(text));
            }
            let _waiting = self.0.waiting_lookups.try_acquire().map_err(|_| {
                let text = "Too many lookups are waiting (maxConcurrentLookupRequest), try again";
                ClusterError::TooManyRequests(text.to_owned())
            })?;
            dead = Some(Arc::clone(broker));
            sleep(Prober::INTERVAL).await;
        }
    }

    /// The current bundles of a namespace.
    pub async fn bundles(&self, namespace: &NamespaceName) -> Result<Bundles, ClusterError> {
        match self.request(Request::Bundles(namespace.clone())).await? {
            Response::Bundles(bundles) => Ok(bundles),
            other => unreachable!("{other:?} in response to a request for bundles"),
        }
    }

    /// Moves a bundle to the broker with the id `destination`, or to one that the load manager
    /// chooses, and waits until it is there. Does nothing if the bundle has no owner.
    pub async fn unload(
        &self,
        bundle: Bundle,
        destination: Option<String>,
    ) -> Result<(), ClusterError> {
        let request = Request::Unload {
            bundle,
            destination,
        };
        self.request(request).await.map(drop)
    }

    /// Splits a bundle with one of Pulsar's algorithms, by default the configured one. Call this on
    /// the owner, whose loaded topics the algorithms use. Does nothing if they find no boundary.
    pub async fn split(
        &self,
        bundle: Bundle,
        algorithm: Option<&str>,
        positions: Vec<u32>,
        unload: bool,
    ) -> Result<(), ClusterError> {
        let settings = self.0.settings.borrow().load.clone();
        let algorithm = match algorithm {
            None => settings.split_algorithm,
            Some(name) => SplitAlgorithm::parse(name).ok_or_else(|| {
                let text = format!("Unsupported namespace bundle split algorithm {name:?}");
                ClusterError::Precondition(text)
            })?,
        };
        let measured = bundle_load::measure(&self.0.shard_client, &self.0.inboxes).await;
        let no_response = || ClusterError::Unavailable("A shard did not respond".to_owned());
        let (_, topics) = (measured.ok_or_else(no_response)?.remove(&bundle)).unwrap_or_default();
        let boundaries = split_boundaries(algorithm, bundle.range, &topics, &positions, &settings)
            .map_err(|error| ClusterError::Precondition(error.to_string()))?;
        if boundaries.is_empty() {
            return Ok(());
        }
        tracing::info!("splitting bundle {bundle} at {boundaries:08x?}");
        let request = Request::Split {
            bundle,
            boundaries,
            unload,
        };
        self.request(request).await.map(drop)
    }

    /// The brokers, the leader, the owners and this broker's load.
    pub async fn snapshot(&self) -> Result<ClusterSnapshot, ClusterError> {
        let (sender, receiver) = oneshot::channel();
        let lookups = *self.lookups();
        let inspect = move |ownership: &Ownership| {
            // The caller may have stopped waiting.
            let _ = sender.send(ClusterSnapshot {
                brokers: ownership.brokers().cloned().collect(),
                leader: ownership.leader().cloned(),
                owners: ownership.owners(),
                load_report: ownership.load_report(),
                counters: ClusterCounters {
                    lookup_answers: lookups.lookup_answers,
                    lookup_redirects: lookups.lookup_redirects,
                    lookup_failures: lookups.lookup_failures,
                    ..ownership.counters()
                },
            });
        };
        self.send(Command::Inspect(Box::new(inspect)));
        receiver.await.map_err(|_| stopped())
    }

    /// Waits until this broker is registered, or has found an earlier registration in the way.
    pub(crate) async fn started(&self) {
        let is_started = |status: &ClusterStatus| status.is_joined || status.is_id_taken;
        // The wait fails only after a fatal error, which the supervisor reports.
        let _ = self.subscribe().wait_for(is_started).await;
    }

    /// Hands all bundles to other brokers and leaves the cluster.
    pub(crate) async fn drain(&self) {
        self.send(Command::Input(Input::Drain));
        // The wait fails only after a fatal error, which the supervisor reports.
        let _ = self.subscribe().wait_for(|status| status.has_left).await;
    }

    /// Ends the task. Waiting and later requests fail.
    pub(crate) fn stop(&self) {
        self.send(Command::Stop);
    }

    pub(super) fn send(&self, command: Command) {
        // After `stop`, dropping the command fails its caller.
        let _ = self.0.commands.send(command);
    }

    fn lookups(&self) -> MutexGuard<'_, ClusterCounters> {
        // Nothing that can panic runs under this lock.
        (self.0.lookups.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    async fn request(&self, request: Request) -> Result<Response, ClusterError> {
        let (sender, receiver) = oneshot::channel();
        self.send(Command::Request(request, sender));
        receiver.await.map_err(|_| stopped())?
    }
}

fn stopped() -> ClusterError {
    ClusterError::Unavailable("The broker is shutting down, try again".to_owned())
}
