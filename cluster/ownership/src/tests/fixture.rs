//! A cluster that advances one millisecond per step and checks exclusion at each acquisition.

use crate::*;
use bytes::Bytes;
use hulse_io::Rng;
use hulse_load_manager::BundleCounters;
use hulse_metadata_store::Tree;
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use hulse_model::{Bundle, Bundles, NamespaceName, Now, TopicName, WallTime};
use hulse_sim_io::SimRng;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub const POLICIES: &str = "/admin/policies/t/n";
pub const LOCAL_POLICIES: &str = "/admin/local-policies/t/n";

pub type Outcome = Result<Response, ClusterError>;

pub struct Node {
    pub machine: Ownership,
    pub session: u64,
    /// Requests on their way to the store. Those marked have already timed out.
    requests: VecDeque<(MetadataRequest, bool)>,
    inputs: VecDeque<Input>,
    /// What the shards serve, by lease.
    pub served: BTreeMap<String, Bundle>,
    /// The `save` flag of each release.
    pub releases: Vec<bool>,
    pub splits_due: Vec<Bundle>,
    /// The process does not run.
    pub is_paused: bool,
    /// Requests wait and notifications are lost.
    pub is_cut_off: bool,
    pub has_left: bool,
}

pub struct Cluster {
    pub tree: Tree,
    pub nodes: Vec<Node>,
    pub settings: Settings,
    pub rng: SimRng,
    /// Out of 1000: the chance that a message is delayed, and that a request times out.
    pub delays: u64,
    pub timeouts: u64,
    /// Whether a notification has the new value, as on etcd.
    pub sends_values: bool,
    /// Bytes per millisecond that each served bundle receives.
    pub traffic: u64,
    pub millis: u64,
    pub requests_applied: u64,
    /// The broker of each waiting request.
    pub pending: BTreeMap<u64, usize>,
    pub outcomes: BTreeMap<u64, Outcome>,
    last_id: u64,
}

pub fn namespace() -> NamespaceName {
    NamespaceName::parse("t/n").unwrap()
}

/// One of the four initial bundles.
pub fn bundle(index: usize) -> Bundle {
    let range = Bundles::equal(4).ranges().nth(index).unwrap();
    let namespace = namespace();
    Bundle { namespace, range }
}

pub fn topic(local: &str) -> Target {
    Target::Topic(TopicName::parse(&format!("persistent://t/n/{local}")).unwrap())
}

pub fn id(broker: usize) -> String {
    format!("b{broker}:8080")
}

pub fn lookup(bundle: &Bundle, assign: Assign) -> Request {
    Request::Lookup(Target::Bundle(bundle.clone()), assign)
}

pub fn unload(bundle: &Bundle, destination: Option<usize>) -> Request {
    Request::Unload {
        bundle: bundle.clone(),
        destination: destination.map(id),
    }
}

pub fn halve(bundle: &Bundle, unload: bool) -> Request {
    Request::Split {
        bundle: bundle.clone(),
        boundaries: vec![bundle.range.lower.midpoint(bundle.range.upper)],
        unload,
    }
}

impl Cluster {
    /// Brokers `0..count`, of which the first is the leader, and the namespace `t/n`.
    pub fn new(count: usize) -> Cluster {
        Cluster::with_settings(count, Settings::default())
    }

    pub fn with_settings(count: usize, settings: Settings) -> Cluster {
        let mut cluster = Cluster {
            tree: Tree::default(),
            nodes: Vec::new(),
            settings,
            rng: SimRng::new(1),
            delays: 0,
            timeouts: 0,
            sends_values: false,
            traffic: 0,
            millis: 0,
            requests_applied: 0,
            pending: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            last_id: 0,
        };
        cluster.write("/admin/clusters/c", &json!({}));
        let policies = json!({"replication_clusters": ["c"], "bundles": Bundles::equal(4)});
        cluster.write(POLICIES, &policies);
        for broker in 0..count {
            cluster.start(broker);
            cluster.run(30);
        }
        cluster
    }

    /// Kills a broker, with its waiting requests, and starts it again. Returns the old session.
    pub fn restart(&mut self, broker: usize) -> u64 {
        self.pending.retain(|_, asked| *asked != broker);
        let old = self.nodes[broker].session;
        self.start(broker);
        old
    }

    fn start(&mut self, broker: usize) {
        let address = BrokerAddress {
            id: id(broker),
            binary_url: Some(format!("pulsar://b{broker}:6650")),
            web_url: Some(format!("http://b{broker}:8080")),
            ..BrokerAddress::default()
        };
        let (instance, now) = (self.next_id(), Now::at_millis(self.millis));
        let node = Node {
            machine: Ownership::new(
                self.settings.clone(),
                "c".into(),
                address,
                instance,
                "1",
                now,
            ),
            session: instance,
            requests: VecDeque::new(),
            inputs: VecDeque::from([Input::Timeout]),
            served: BTreeMap::new(),
            releases: Vec::new(),
            splits_due: Vec::new(),
            is_paused: false,
            is_cut_off: false,
            has_left: false,
        };
        match self.nodes.get_mut(broker) {
            Some(old) => *old = node,
            None => self.nodes.push(node),
        }
    }

    pub fn write(&mut self, path: &str, value: &Value) {
        let (value, kind) = (Bytes::from(value.to_string()), KeyKind::Persistent);
        (self
            .tree
            .put(path, value, Expect::Anything, kind, 0, WallTime(0)))
        .unwrap();
        self.notify(path);
    }

    pub fn delete(&mut self, path: &str) {
        self.tree.delete(path, Expect::Anything).unwrap();
        self.notify(path);
    }

    pub fn read(&self, path: &str) -> Option<Value> {
        let (value, _) = self.tree.get(path).unwrap()?;
        Some(serde_json::from_slice(&value).unwrap())
    }

    pub fn keys_below(&self, root: &str) -> Vec<String> {
        let paths = self.tree.iter().map(|(path, ..)| path.to_owned());
        paths.filter(|path| path.starts_with(root)).collect()
    }

    pub fn bundles(&self) -> Vec<Bundle> {
        let policies = self.read(LOCAL_POLICIES).or(self.read(POLICIES)).unwrap();
        let bundles: Bundles = serde_json::from_value(policies["bundles"].clone()).unwrap();
        let bundle = |range| Bundle {
            namespace: namespace(),
            range,
        };
        bundles.ranges().map(bundle).collect()
    }

    /// Deletes the ephemeral keys of a session.
    pub fn end_session(&mut self, session: u64) {
        for path in self.tree.end_session(session) {
            self.notify(&path);
        }
    }

    /// Gives a broker a new session and returns the old one. Its queued requests run in the new
    /// session, possibly before it learns of the change.
    pub fn replace_session(&mut self, broker: usize) -> u64 {
        self.send(broker, Input::Metadata(vec![MetadataReply::SessionLost]));
        self.reconnect(broker);
        let session = self.next_id();
        std::mem::replace(&mut self.nodes[broker].session, session)
    }

    pub fn reconnect(&mut self, broker: usize) {
        self.nodes[broker].is_cut_off = false;
        let established = vec![MetadataReply::SessionEstablished];
        self.send(broker, Input::Metadata(established));
    }

    pub fn send(&mut self, broker: usize, input: Input) {
        self.nodes[broker].inputs.push_back(input);
    }

    pub fn submit(&mut self, broker: usize, request: Request) -> u64 {
        let id = self.next_id();
        self.pending.insert(id, broker);
        self.send(broker, Input::Request { id, request });
        id
    }

    /// Waits for the outcome of a request, which must need none of the long timers.
    pub fn wait(&mut self, id: u64) -> Outcome {
        for _ in 0..2000 {
            if let Some(outcome) = self.outcomes.remove(&id) {
                return outcome;
            }
            self.run(1);
        }
        panic!("request {id} is still waiting");
    }

    pub fn ask(&mut self, broker: usize, request: Request) -> Outcome {
        let id = self.submit(broker, request);
        self.wait(id)
    }

    pub fn route(&mut self, broker: usize, request: Request) -> Route {
        match self.ask(broker, request) {
            Ok(Response::Route(route)) => route,
            other => panic!("{other:?}"),
        }
    }

    /// Makes a broker acquire a bundle.
    pub fn give(&mut self, broker: usize, bundle: &Bundle) {
        let route = self.route(broker, lookup(bundle, Assign::Authoritative));
        assert_eq!(route, Route::Local);
        self.run(20);
    }

    /// The broker that serves exactly this bundle under a lease that exists.
    pub fn server(&self, bundle: &Bundle) -> Option<usize> {
        let mut leases = self.valid_leases().into_iter();
        (leases.find(|(_, served)| *served == bundle)).map(|(broker, _)| broker)
    }

    /// Lets time pass without any message being delivered.
    pub fn skip(&mut self, millis: u64) {
        self.millis += millis;
        self.run(50);
    }

    pub fn run(&mut self, steps: u64) {
        for _ in 0..steps {
            self.millis += 1;
            for broker in 0..self.nodes.len() {
                self.apply_requests(broker);
                self.deliver_inputs(broker);
            }
        }
    }

    fn valid_leases(&self) -> Vec<(usize, &Bundle)> {
        let nodes = self.nodes.iter().enumerate();
        let served = nodes.flat_map(|(at, node)| node.served.iter().map(move |it| (at, it)));
        let valid = served.filter(|(_, (lease, _))| self.tree.get(lease).unwrap().is_some());
        valid.map(|(at, (_, bundle))| (at, bundle)).collect()
    }

    fn check_exclusion(&self) {
        let leases = self.valid_leases();
        for (index, (broker, bundle)) in leases.iter().enumerate() {
            for (other_broker, other) in &leases[..index] {
                let is_split = broker == other_broker && bundle != other;
                assert!(
                    is_split || !bundle.range.overlaps(other.range),
                    "broker {broker} serves {bundle} while broker {other_broker} serves {other}"
                );
            }
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn notify(&mut self, path: &str) {
        for node in self.nodes.iter_mut().filter(|node| !node.is_cut_off) {
            let path = path.to_owned();
            let changed = vec![match self.sends_values {
                true => MetadataReply::Got {
                    op_id: WATCH_OP_ID,
                    result: self.tree.get(&path),
                    path,
                },
                false => MetadataReply::Changed { path },
            }];
            node.inputs.push_back(Input::Metadata(changed));
        }
    }

    /// Keeps the order only of requests on the same path.
    fn apply_requests(&mut self, broker: usize) {
        if self.nodes[broker].is_cut_off {
            return;
        }
        let mut delayed = BTreeSet::new();
        for (request, has_timed_out) in std::mem::take(&mut self.nodes[broker].requests) {
            let path = request.path().to_owned();
            let node = &mut self.nodes[broker];
            if delayed.contains(&path) || self.rng.chance(self.delays, 1000) {
                delayed.insert(path);
                node.requests.push_back((request, has_timed_out));
            } else if !has_timed_out && self.rng.chance(self.timeouts, 1000) {
                let reply = request.failed(MetadataError::Timeout(path.clone()));
                node.inputs.push_back(Input::Metadata(vec![reply]));
                if self.rng.chance(2, 3) {
                    delayed.insert(path);
                    node.requests.push_back((request, true));
                }
            } else {
                self.requests_applied += 1;
                let (reply, changed) = self.tree.apply(&request, node.session, WallTime(0));
                if let Some(path) = changed {
                    self.notify(&path);
                }
                if !has_timed_out {
                    self.send(broker, Input::Metadata(vec![reply]));
                }
            }
        }
    }

    fn deliver_inputs(&mut self, broker: usize) {
        let now = Now::at_millis(self.millis);
        let node = &mut self.nodes[broker];
        if node.is_paused || self.rng.chance(self.delays, 1000) {
            return;
        }
        if (node.machine.next_deadline()).is_some_and(|due| due <= now.instant) {
            node.inputs.push_back(Input::Timeout);
        }
        let mut effects = Vec::new();
        for input in std::mem::take(&mut node.inputs) {
            if let Input::Released { lease, .. } = &input {
                node.served.remove(lease);
            }
            node.machine.handle(now, input, &mut effects);
        }
        for effect in effects {
            self.apply_effect(broker, effect);
        }
    }

    fn apply_effect(&mut self, broker: usize, effect: Effect) {
        let node = &mut self.nodes[broker];
        match effect {
            Effect::Metadata(request) => node.requests.push_back((request, false)),
            Effect::Respond { id, result } => {
                assert!(self.pending.remove(&id).is_some(), "a second response");
                self.outcomes.insert(id, result);
            }
            Effect::Acquired { bundle, lease } => {
                assert_eq!(node.served.insert(lease, bundle), None);
                self.check_exclusion();
            }
            Effect::Release {
                bundle,
                lease,
                save,
            } => {
                node.releases.push(save);
                node.inputs.push_back(Input::Released { bundle, lease });
            }
            Effect::MeasureLoad => {
                let counters = BundleCounters {
                    bytes_in: self.traffic * self.millis,
                    topics: 2,
                    ..BundleCounters::default()
                };
                let bundles = node.served.values().map(|it| (it.clone(), counters));
                let bundles = bundles.collect();
                node.inputs.push_back(Input::Load { bundles, cpu: None });
            }
            Effect::SplitDue(bundle) => node.splits_due.push(bundle),
            Effect::Left => node.has_left = true,
        }
    }
}
