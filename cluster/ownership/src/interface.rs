//! The settings, inputs and effects of [`Ownership`](crate::Ownership).

use crate::records::BrokerAddress;
use hulse_load_manager::{BundleCounters, ResourceUsage};
use hulse_model::metadata::{MetadataReply, MetadataRequest};
use hulse_model::{Bundle, Bundles, NamespaceName, OpId, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// How a broker takes part in a cluster. Defaults match Pulsar's where it has them.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Requests that may wait at once; more are refused (`maxConcurrentLookupRequest`).
    pub waiting_requests_max: usize,
    /// How long a lookup may wait for an owner. Shorter than the clients' 30 seconds, so that they
    /// learn the reason.
    pub lookup_timeout: Duration,
    /// How long an unload may take to give the bundle its next owner
    /// (`namespaceBundleUnloadingTimeoutMs`).
    pub unload_timeout: Duration,
    /// Placement, shedding and splitting.
    pub load: hulse_load_manager::Settings,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            waiting_requests_max: 50_000,
            lookup_timeout: Duration::from_secs(25),
            unload_timeout: Duration::from_secs(60),
            load: hulse_load_manager::Settings::default(),
        }
    }
}

/// The id of a `Got` that answers no request, but reports a change together with its result. That must
/// not be older than any earlier `Got` of the key.
pub const WATCH_OP_ID: OpId = 0;

/// An input to the state machine.
#[derive(Clone, Debug)]
pub enum Input {
    /// Replies to [`Effect::Metadata`], changes below [`watched_paths`](crate::watched_paths) and
    /// session events.
    Metadata(Vec<MetadataReply>),
    /// A request, which gets exactly one [`Effect::Respond`].
    Request {
        /// Unique among the waiting requests.
        id: u64,
        /// What is asked.
        request: Request,
    },
    /// All shards have completed an [`Effect::Release`].
    Released {
        /// The effect's bundle.
        bundle: Bundle,
        /// The effect's lease.
        lease: String,
    },
    /// The answer to [`Effect::MeasureLoad`].
    Load {
        /// The counters of the owned bundles, summed over the shards.
        bundles: Vec<(Bundle, BundleCounters)>,
        /// The process's CPU usage, if known.
        cpu: Option<ResourceUsage>,
    },
    /// Hands every bundle to another broker and leaves the cluster. Ends with [`Effect::Left`].
    Drain,
    /// The next deadline was reached. Has no effect if sent early.
    Timeout,
}

/// An action that the caller must perform, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Submit a request to the metadata store.
    Metadata(MetadataRequest),
    /// Complete a request.
    Respond {
        /// The request's id.
        id: u64,
        /// Its outcome.
        result: Result<Response, ClusterError>,
    },
    /// Let the shards serve a bundle.
    Acquired {
        /// The bundle.
        bundle: Bundle,
        /// The path of the key that must exist for the shards' writes to apply.
        lease: String,
    },
    /// Close the topics of a bundle, then send [`Input::Released`]. A release that saves may be
    /// followed by one that does not.
    Release {
        /// The bundle.
        bundle: Bundle,
        /// As in `Acquired`.
        lease: String,
        /// Whether the topics save their state first.
        save: bool,
    },
    /// Send [`Input::Load`].
    MeasureLoad,
    /// An owned bundle is too large. Compute boundaries from its topics and send
    /// [`Request::Split`].
    SplitDue(Bundle),
    /// The broker has drained and left the cluster.
    Left,
}

/// What a lookup is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The bundle that contains this topic.
    Topic(TopicName),
    /// This bundle, which must exist.
    Bundle(Bundle),
}

/// What a lookup does if the bundle has no owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assign {
    /// Answers [`Route::Unowned`].
    No,
    /// Lets the leader choose a broker.
    Yes,
    /// Acquires the bundle, because the leader has chosen this broker.
    Authoritative,
}

/// A request to the cluster. Any broker accepts all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Finds the owner. Waits while the bundle moves. Response: `Route`.
    Lookup(Target, Assign),
    /// Reads the bundles of a namespace. Response: `Bundles`.
    Bundles(NamespaceName),
    /// Moves a bundle and waits until it has its next owner. Response: `Done`.
    Unload {
        /// The bundle.
        bundle: Bundle,
        /// The id of the next owner. By default the load manager chooses another broker.
        destination: Option<String>,
    },
    /// Divides a bundle. Response: `Done`.
    Split {
        /// The bundle.
        bundle: Bundle,
        /// The new boundaries, strictly inside its range.
        boundaries: Vec<u32>,
        /// Whether the load manager places the parts. Otherwise they stay on their broker.
        unload: bool,
    },
}

impl Request {
    /// The namespace, and a hash in the bundle that the request concerns.
    pub(crate) fn position(&self) -> (&NamespaceName, u32) {
        match self {
            Request::Lookup(Target::Topic(topic), _) => {
                let hash = hulse_model::bundle::topic_hash(topic.as_str());
                (topic.namespace(), hash)
            }
            Request::Lookup(Target::Bundle(bundle), _)
            | Request::Unload { bundle, .. }
            | Request::Split { bundle, .. } => (&bundle.namespace, bundle.range.lower),
            Request::Bundles(namespace) => (namespace, 0),
        }
    }
}

/// The result of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Where to send the client.
    Route(Route),
    /// The bundles of the namespace.
    Bundles(Bundles),
    /// The change is complete.
    Done,
}

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// This broker owns the bundle.
    Local,
    /// Another broker owns the bundle.
    Owner(Arc<BrokerAddress>),
    /// The bundle has no owner; repeat the lookup at another broker.
    Redirect {
        /// The leader, or the broker that it chose.
        broker: Arc<BrokerAddress>,
        /// Whether that broker is to acquire the bundle.
        authoritative: bool,
    },
    /// The namespace is not served by this cluster but by this peer, whose name is the id.
    PeerCluster(Arc<BrokerAddress>),
    /// The bundle has no owner. Only for [`Assign::No`].
    Unowned,
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    /// The namespace does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The request is invalid in the cluster's current state.
    #[error("{0}")]
    Precondition(String),
    /// The request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Too many requests are waiting.
    #[error("{0}")]
    TooManyRequests(String),
}

/// Counts since the start of this broker, for Pulsar's metrics. The state machine leaves the
/// lookups at zero, because its caller may repeat one; see [`ClusterCounters::count_lookup`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterCounters {
    /// Lookups answered with an owner.
    pub lookup_answers: u64,
    /// Lookups redirected to another broker or cluster.
    pub lookup_redirects: u64,
    /// Lookups that failed.
    pub lookup_failures: u64,
    /// Requests that are waiting now.
    pub requests_waiting: u64,
    /// Bundles acquired.
    pub bundles_acquired: u64,
    /// Bundles released, for any reason.
    pub bundles_released: u64,
    /// Bundles split by this broker.
    pub bundles_split: u64,
    /// Bundles that this broker, as the leader, moved to shed load.
    pub bundles_shed: u64,
    /// Brokers that those bundles were taken from, counted once per round.
    pub brokers_shed: u64,
    /// Metadata sessions lost.
    pub sessions_lost: u64,
}

impl ClusterCounters {
    /// Counts the final result of a lookup.
    pub fn count_lookup(&mut self, result: &Result<Route, ClusterError>) {
        match result {
            Ok(Route::Local | Route::Owner(_)) => self.lookup_answers += 1,
            Ok(Route::Redirect { .. } | Route::PeerCluster(_)) => self.lookup_redirects += 1,
            Ok(Route::Unowned) => {}
            Err(_) => self.lookup_failures += 1,
        }
    }
}
