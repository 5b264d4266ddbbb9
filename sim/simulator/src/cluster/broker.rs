//! One broker of a cluster: sessions, shards with their BookKeeper clients, and bundle ownership,
//! composed as in the real server.

use super::{CLUSTER, SESSION_TIMEOUT};
use crate::broker::{BrokerEffect, SessionOutput, Sessions, session_settings, shard_settings};
use crate::plan::{ClusterPlan, Plan};
use crate::transfers::CALL_SESSION;
use hulse_events::transactions::{TxnCall, TxnResult};
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession, ToTopic, TopicOwner};
use hulse_io::Rng;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::ledger::LedgerReply;
use hulse_model::{Bundle, Instant, Now, RequestId, SessionId, ShardId, TopicName};
use hulse_ownership::{
    Assign, BrokerAddress, ClusterError, Effect, Ownership, Request, Response, Route, Target,
};
use hulse_session::SessionSettings;
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardRequest, ShardResponse};
use hulse_sim_io::SimRng;
use hulse_topic::Topic;
use std::collections::BTreeMap;
use std::time::Duration;

/// Longer than a topic waits before it repeats a failed storage request.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(1100);

/// The component that a metadata reply or notification is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Ownership,
    Shard(usize),
    /// The BookKeeper client of a shard.
    Ledgers(usize),
}

#[derive(Debug)]
pub(super) enum Input {
    Metadata(Caller, MetadataReply),
    Ledgers(usize, hulse_quorum::Input),
    LedgersWake(usize),
    OwnershipWake,
    SessionEvents(SessionId),
    SessionWake(SessionId),
    /// An unload or a split.
    Admin(Request),
    Drain,
    CheckBookieSpace,
    /// A lookup or a command without a connection.
    Assign(TopicName),
    Command(ToTopic),
    /// The result of a shard's call to another broker.
    CallResult(usize, u64, TxnResult),
}

/// An action for the simulation to perform.
#[derive(Debug)]
pub(super) enum Output {
    Broker(BrokerEffect),
    WakeAt(Instant, Input),
    Metadata(Caller, MetadataRequest),
    /// Opens, uses or closes a shard's connection to a bookie.
    Bookie(usize, hulse_quorum::Effect),
    /// The broker has begun to use a lease.
    Acquired,
    LedgerCreated(i64),
    /// A shard calls a topic of another broker.
    Call(usize, TxnCall),
    CallReply(SessionEvent),
    Count(&'static str),
    /// The broker has drained.
    Left,
}

/// What waits for a response from [`Ownership`].
enum Requester {
    Lookup(SessionId, RequestId),
    /// With the counter for its success.
    Admin(&'static str),
}

/// A release that some shards have yet to complete.
struct Release {
    bundle: Bundle,
    lease: String,
    shards_left: usize,
}

/// One broker process, from start to exit.
pub(super) struct ClusterBroker {
    sessions: Sessions,
    shards: Vec<ClusterShard>,
    ownership: Ownership,
    ownership_wake: Option<Instant>,
    last_id: u64,
    requests: BTreeMap<u64, Requester>,
    releases: BTreeMap<u64, Release>,
    /// The bundles that the shards may write to, by lease.
    leases: BTreeMap<String, Bundle>,
    outputs: Vec<Output>,
    ensemble_size: u64,
}

struct ClusterShard {
    shard: Shard,
    inbox: Vec<ShardInput>,
    wake_at: Option<Instant>,
    ledgers: hulse_quorum::Client,
    ledgers_wake: Option<Instant>,
    /// Ledger and metadata requests without a reply.
    pending_requests: usize,
    /// Until when a topic may be waiting to repeat a failed request.
    retries_until: Instant,
}

/// The address that clients use for a host.
pub(super) fn client_address(host: usize) -> String {
    format!("broker-{host}:6650")
}

/// The broker id of a host.
pub(super) fn broker_id(host: usize) -> String {
    format!("broker-{host}:8080")
}

impl ClusterBroker {
    /// Starts a broker that has a metadata session.
    pub fn start(
        (plan, cluster): (&Plan, &ClusterPlan),
        (host, instance): (usize, u32),
        now: Now,
        rng: &mut dyn Rng,
    ) -> ClusterBroker {
        let url = format!("pulsar://{}", client_address(host));
        let sessions = Sessions::new(SessionSettings {
            is_clustered: true,
            listeners: SessionSettings::with_service_urls(url.clone(), None).listeners,
            ..session_settings(plan)
        });
        let address = BrokerAddress {
            id: broker_id(host),
            binary_url: Some(url),
            web_url: Some(format!("http://{}", broker_id(host))),
            ..BrokerAddress::default()
        };
        let settings = hulse_ownership::Settings {
            lookup_timeout: Duration::from_secs(2),
            unload_timeout: Duration::from_secs(3),
            ..hulse_ownership::Settings::default()
        };
        let shards =
            (0..plan.shards).map(|number| ClusterShard::new(plan, cluster, number, instance, rng));
        let mut broker = ClusterBroker {
            sessions,
            shards: shards.collect(),
            ownership: Ownership::new(settings, CLUSTER.to_owned(), address, instance.into(), now),
            ownership_wake: None,
            last_id: 0,
            requests: BTreeMap::new(),
            releases: BTreeMap::new(),
            leases: BTreeMap::new(),
            outputs: Vec::new(),
            ensemble_size: cluster.quorum.ensemble.into(),
        };
        broker.run_ownership(now, hulse_ownership::Input::Timeout);
        for number in 0..plan.shards {
            broker.run_ledgers(number, now, hulse_quorum::Input::Timeout);
            broker.send_to_shard(number, ShardInput::Timeout);
        }
        broker
    }

    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    pub fn handle(&mut self, now: Now, input: Input) {
        let is_due = |at: &mut Instant| *at <= now.instant;
        match input {
            Input::Metadata(Caller::Ownership, reply) => {
                self.run_ownership(now, hulse_ownership::Input::Metadata(vec![reply]));
            }
            Input::Metadata(Caller::Ledgers(number), reply) => {
                self.run_ledgers(number, now, hulse_quorum::Input::Metadata(reply));
            }
            Input::Metadata(Caller::Shard(number), reply) => {
                self.shards[number].on_reply(now, is_metadata_error(&reply));
                self.send_to_shard(number, ShardInput::Metadata(reply));
            }
            Input::Ledgers(number, input) => self.run_ledgers(number, now, input),
            Input::LedgersWake(number) => {
                if self.shards[number].ledgers_wake.take_if(is_due).is_some() {
                    self.run_ledgers(number, now, hulse_quorum::Input::Timeout);
                }
            }
            Input::OwnershipWake => {
                if self.ownership_wake.take_if(is_due).is_some() {
                    self.run_ownership(now, hulse_ownership::Input::Timeout);
                }
            }
            Input::SessionEvents(id) => {
                self.with_sessions(now, |sessions| sessions.handle_session_events(id, now))
            }
            Input::SessionWake(id) => {
                self.with_sessions(now, |sessions| sessions.handle_timeout(id, now))
            }
            Input::Admin(request) => {
                let counter = match request {
                    Request::Split { .. } => "bundles split",
                    _ => "bundles unloaded",
                };
                self.request(now, Requester::Admin(counter), request);
            }
            Input::Assign(topic) => self.assign(now, topic),
            Input::Command(command) => {
                self.with_sessions(now, |sessions| sessions.send_to_topic(command))
            }
            Input::CallResult(number, op_id, result) => {
                self.send_to_shard(number, ShardInput::CallResult(op_id, result))
            }
            Input::Drain => self.run_ownership(now, hulse_ownership::Input::Drain),
            Input::CheckBookieSpace => {
                for number in 0..self.shards.len() {
                    let stats = self.shards[number].ledgers.stats(now.instant);
                    let registered = stats.writable_bookies + stats.read_only_bookies;
                    if (stats.writable_bookies + 1..=registered).contains(&self.ensemble_size) {
                        self.send_to_shard(number, ShardInput::BookiesFull);
                    }
                }
            }
        }
    }

    /// Runs `act` on the sessions and routes their outputs.
    pub fn with_sessions<T>(&mut self, now: Now, act: impl FnOnce(&mut Sessions) -> T) -> T {
        let result = act(&mut self.sessions);
        for output in self.sessions.take_outputs() {
            match output {
                SessionOutput::Effect(effect) => self.outputs.push(Output::Broker(effect)),
                SessionOutput::Command(command) => {
                    self.send_to_shard(self.shard_of(&command.topic), ShardInput::Command(command));
                }
                SessionOutput::FindOwner(session, request) => {
                    let assign = match request.authoritative {
                        true => Assign::Authoritative,
                        false => Assign::Yes,
                    };
                    let lookup = Request::Lookup(Target::Topic(request.topic), assign);
                    self.request(now, Requester::Lookup(session, request.request_id), lookup);
                }
            }
        }
        result
    }

    /// Takes a shard's queued inputs, to be passed to `step_shard` in order.
    pub fn take_inbox(&mut self, number: usize, now: Now) -> Vec<ShardInput> {
        let shard = &mut self.shards[number];
        let mut inputs = std::mem::take(&mut shard.inbox);
        let due = shard.wake_at.take_if(|at| *at <= now.instant);
        inputs.extend(due.map(|_| ShardInput::Timeout));
        inputs
    }

    /// Runs a shard on some inputs. The result goes to `route_outputs` once it has been checked.
    pub fn step_shard(
        &mut self,
        number: usize,
        now: Now,
        mut inputs: Vec<ShardInput>,
    ) -> ShardOutputs {
        let mut outputs = ShardOutputs::default();
        self.shards[number]
            .shard
            .step(now, &mut inputs, &mut outputs);
        outputs
    }

    pub fn route_outputs(&mut self, number: usize, now: Now, outputs: ShardOutputs) {
        let shard = &mut self.shards[number];
        shard.pending_requests += outputs.ledger.len() + outputs.metadata.len();
        if let Some(at) = rearm(&mut shard.wake_at, outputs.next_deadline) {
            self.outputs
                .push(Output::Broker(BrokerEffect::ShardWake(number, at)));
        }
        for (topic, text) in outputs.reports {
            let report = BrokerEffect::Report(format!("{topic}: {text}"));
            self.outputs.push(Output::Broker(report));
        }
        for request in outputs.ledger {
            self.run_ledgers(number, now, hulse_quorum::Input::Request(request));
        }
        for request in outputs.metadata {
            self.outputs
                .push(Output::Metadata(Caller::Shard(number), request));
        }
        for event in outputs.events {
            match event.session == CALL_SESSION {
                true => self.outputs.push(Output::CallReply(event.event)),
                false => self.with_sessions(now, |sessions| sessions.route_event(event)),
            }
        }
        for (shard, input) in outputs.cross_shard {
            self.send_to_shard(shard.index(), input);
        }
        for call in outputs.remote_calls {
            self.outputs.push(Output::Call(number, call));
        }
        for response in outputs.responses {
            if let ShardResponse::Pong { id } = response {
                self.on_released(now, id);
            }
        }
    }

    pub fn shard_of(&self, topic: &TopicName) -> usize {
        ShardId::for_topic(topic, self.shards.len()).index()
    }

    /// Looks a topic up, which gives it an owner if it has none.
    pub fn assign(&mut self, now: Now, topic: TopicName) {
        let lookup = Request::Lookup(Target::Topic(topic), Assign::Authoritative);
        self.request(
            now,
            Requester::Admin("lookups without a connection"),
            lookup,
        );
    }

    /// The topic, if it is loaded.
    pub fn topic(&self, name: &TopicName) -> Option<&Topic> {
        self.shards[self.shard_of(name)].shard.manager().topic(name)
    }

    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.shards
            .iter()
            .flat_map(|shard| shard.shard.manager().topics())
    }

    /// The leases in use, whether or not they still exist.
    pub fn leases(&self) -> &BTreeMap<String, Bundle> {
        &self.leases
    }

    /// Whether a shard has no queued input, pending or recently failed request, or expired timer.
    pub fn is_shard_idle(&self, number: usize, now: Now) -> bool {
        let shard = &self.shards[number];
        shard.inbox.is_empty()
            && shard.pending_requests == 0
            && shard.retries_until <= now.instant
            && shard.wake_at.is_none_or(|at| at > now.instant)
    }

    /// The first kind of work that is still in progress.
    pub fn unfinished_work(&self) -> Option<&'static str> {
        let mut shards = self.shards.iter();
        let kinds = [
            ("joining the cluster", !self.ownership.is_joined()),
            ("lookups, unloads or splits", !self.requests.is_empty()),
            ("releases", !self.releases.is_empty()),
            (
                "storage requests",
                self.shards.iter().any(|shard| shard.pending_requests > 0),
            ),
        ];
        let found = kinds
            .into_iter()
            .find_map(|(what, has)| has.then_some(what));
        found.or_else(|| shards.find_map(|shard| Some(shard.shard.leftover_state()?.0)))
    }

    pub fn ensemble_changes(&self) -> u64 {
        let stats = self
            .shards
            .iter()
            .map(|shard| shard.ledgers.stats(Instant(0)));
        stats.map(|stats| stats.ensemble_changes).sum()
    }

    fn send_to_shard(&mut self, number: usize, input: ShardInput) {
        let inbox = &mut self.shards[number].inbox;
        if inbox.is_empty() {
            self.outputs
                .push(Output::Broker(BrokerEffect::ShardStep(number)));
        }
        inbox.push(input);
    }

    fn run_ledgers(&mut self, number: usize, now: Now, input: hulse_quorum::Input) {
        let (shard, mut effects) = (&mut self.shards[number], Vec::new());
        shard.ledgers.handle(now, input, &mut effects);
        if let Some(at) = rearm(&mut shard.ledgers_wake, shard.ledgers.deadline()) {
            self.outputs
                .push(Output::WakeAt(at, Input::LedgersWake(number)));
        }
        for effect in effects {
            match effect {
                hulse_quorum::Effect::Reply(reply) => {
                    self.outputs.extend(match reply {
                        LedgerReply::Recovered { result: Ok(_), .. } => {
                            Some(Output::Count("ledgers recovered"))
                        }
                        LedgerReply::Created { result: Ok(id), .. } => {
                            Some(Output::LedgerCreated(id))
                        }
                        _ => None,
                    });
                    self.shards[number].on_reply(now, is_ledger_error(&reply));
                    self.send_to_shard(number, ShardInput::Ledger(reply));
                }
                hulse_quorum::Effect::Metadata(request) => {
                    self.outputs
                        .push(Output::Metadata(Caller::Ledgers(number), request));
                }
                effect => self.outputs.push(Output::Bookie(number, effect)),
            }
        }
    }

    fn request(&mut self, now: Now, requester: Requester, request: Request) {
        self.last_id += 1;
        let id = self.last_id;
        self.requests.insert(id, requester);
        self.run_ownership(now, hulse_ownership::Input::Request { id, request });
    }

    fn run_ownership(&mut self, now: Now, input: hulse_ownership::Input) {
        let mut effects = Vec::new();
        self.ownership.handle(now, input, &mut effects);
        if let Some(at) = rearm(&mut self.ownership_wake, self.ownership.next_deadline()) {
            self.outputs.push(Output::WakeAt(at, Input::OwnershipWake));
        }
        for effect in effects {
            match effect {
                Effect::Metadata(request) => self
                    .outputs
                    .push(Output::Metadata(Caller::Ownership, request)),
                Effect::Respond { id, result } => self.respond(now, id, result),
                Effect::Acquired { bundle, lease } => {
                    for number in 0..self.shards.len() {
                        let (bundle, lease) = (bundle.clone(), lease.clone());
                        self.send_to_shard(number, ShardInput::BundleAcquired { bundle, lease });
                    }
                    self.leases.insert(lease, bundle);
                    self.outputs.push(Output::Acquired);
                }
                Effect::Release {
                    bundle,
                    lease,
                    save,
                } => self.release(bundle, lease, save),
                // The load manager has its own simulation. Here it only places bundles.
                Effect::MeasureLoad | Effect::SplitDue(_) => {}
                Effect::Left => self.outputs.push(Output::Left),
            }
        }
    }

    fn respond(&mut self, now: Now, id: u64, result: Result<Response, ClusterError>) {
        match self.requests.remove(&id).expect("one response per request") {
            Requester::Admin(counter) if result.is_ok() => {
                self.outputs.push(Output::Count(counter))
            }
            Requester::Admin(_) => self
                .outputs
                .push(Output::Count("unloads and splits refused")),
            Requester::Lookup(session, request_id) => {
                let result = owner_of(result);
                let event = SessionEvent::OwnerFound { request_id, result };
                self.with_sessions(now, |sessions| {
                    sessions.route_event(ToSession { session, event })
                });
            }
        }
    }

    fn release(&mut self, bundle: Bundle, lease: String, save: bool) {
        self.last_id += 1;
        let (id, shards_left) = (self.last_id, self.shards.len());
        for number in 0..shards_left {
            let bundle = bundle.clone();
            let request = ShardRequest::ReleaseBundle { id, bundle, save };
            self.send_to_shard(number, ShardInput::Request(request));
        }
        self.releases.insert(
            id,
            Release {
                bundle,
                lease,
                shards_left,
            },
        );
    }

    fn on_released(&mut self, now: Now, id: u64) {
        let release = self.releases.get_mut(&id).expect("one response per shard");
        release.shards_left -= 1;
        if release.shards_left == 0
            && let Some(Release { bundle, lease, .. }) = self.releases.remove(&id)
        {
            self.leases.remove(&lease);
            self.run_ownership(now, hulse_ownership::Input::Released { bundle, lease });
        }
    }
}

impl ClusterShard {
    fn new(
        plan: &Plan,
        cluster: &ClusterPlan,
        number: usize,
        instance: u32,
        rng: &mut dyn Rng,
    ) -> ClusterShard {
        let mut settings = shard_settings(plan, number, instance);
        settings.requires_leases = true;
        settings.cluster = CLUSTER.to_owned();
        settings.log.managed_ledger.outage_timeout = SESSION_TIMEOUT;
        let ledgers = hulse_quorum::Settings {
            default_quorum: cluster.quorum,
            request_timeout: Duration::from_millis(200),
            speculative_read_timeout: Duration::from_millis(40)
                * cluster.has_speculative_reads.into(),
            ..hulse_quorum::Settings::default()
        };
        ClusterShard {
            shard: Shard::new(settings),
            inbox: Vec::new(),
            wake_at: None,
            ledgers: hulse_quorum::Client::new(ledgers, Box::new(SimRng::new(rng.next_u64()))),
            ledgers_wake: None,
            pending_requests: 0,
            retries_until: Instant(0),
        }
    }

    fn on_reply(&mut self, now: Now, is_error: bool) {
        self.pending_requests -= 1;
        if is_error {
            self.retries_until = now.instant.after(RETRY_DELAY_MAX);
        }
    }
}

/// Sets a timer, and returns the deadline if it needs a new event.
fn rearm(timer: &mut Option<Instant>, deadline: Option<Instant>) -> Option<Instant> {
    let before = std::mem::replace(timer, deadline);
    deadline.filter(|_| before != deadline)
}

fn is_ledger_error(reply: &LedgerReply) -> bool {
    matches!(
        reply,
        LedgerReply::Created { result: Err(_), .. }
            | LedgerReply::Appended { result: Err(_), .. }
            | LedgerReply::Sealed { result: Err(_), .. }
            | LedgerReply::Recovered { result: Err(_), .. }
            | LedgerReply::Read { result: Err(_), .. }
    )
}

fn is_metadata_error(reply: &MetadataReply) -> bool {
    matches!(
        reply,
        MetadataReply::Got { result: Err(_), .. }
            | MetadataReply::Put { result: Err(_), .. }
            | MetadataReply::Children { result: Err(_), .. }
    )
}

/// The answer to a client's lookup.
fn owner_of(
    result: Result<Response, ClusterError>,
) -> Result<Option<Box<TopicOwner>>, BrokerError> {
    let (broker, is_redirect, authoritative) = match result {
        Ok(Response::Route(Route::Local)) => return Ok(None),
        Ok(Response::Route(Route::Owner(broker))) => (broker, false, true),
        Ok(Response::Route(Route::Redirect {
            broker,
            authoritative,
        })) => (broker, true, authoritative),
        Err(ClusterError::Unavailable(text)) => {
            return Err(BrokerError::new(ErrorCode::MetadataError, text));
        }
        other => panic!("a lookup was answered with {other:?}"),
    };
    Ok(Some(Box::new(TopicOwner {
        url: broker.binary_url.clone(),
        url_tls: None,
        is_redirect,
        authoritative,
    })))
}
