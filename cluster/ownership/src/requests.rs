//! Lookups, unloads and splits. A request is evaluated when it arrives and whenever its bundle
//! changes, until it has a result or its time is up. Requests for one bundle therefore share one
//! acquisition, and a lookup of an owned bundle needs no request to the store.

use crate::holdings::Phase;
use crate::interface::{Assign, ClusterError, Effect, Request, Response, Route, Target};
use crate::ownership::{Context, Ownership};
use crate::records::{LocalPolicies, Policies, encode};
use crate::view::has_range;
use hulse_model::metadata::{Expect, KeyKind};
use hulse_model::{Bundle, BundleRange, Bundles, Instant, NamespaceName, paths};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The most bundles of a namespace. The names of their leases must fit in one ZooKeeper reply.
const BUNDLES_MAX: usize = 10_000;

/// How long a request waits while the broker has no metadata session. The other brokers may be
/// healthy, and a client asks the next one only after the answer.
const TIMEOUT_WITHOUT_SESSION: Duration = Duration::from_millis(500);

/// `Ok(None)` while the request has to wait.
type Progress<T> = Result<Option<T>, ClusterError>;

/// A namespace, a hash and a request id.
type WaitingKey = (NamespaceName, u32, u64);

struct Waiting {
    request: Request,
    deadline: Instant,
    /// Whether the namespace's policies have been requested from the store for this request.
    is_refreshed: bool,
    /// For an unload that has begun, the name of the lease that it ends.
    unloading: Option<String>,
    /// Whether a split has written its boundaries.
    is_split_written: bool,
}

/// The waiting requests, by hash and by deadline.
#[derive(Default)]
pub(crate) struct Requests {
    waiting: BTreeMap<WaitingKey, Waiting>,
    deadlines: BTreeSet<(Instant, WaitingKey)>,
}

impl Requests {
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    pub fn namespaces(&self) -> impl Iterator<Item = &NamespaceName> {
        self.waiting.keys().map(|(namespace, ..)| namespace)
    }
}

impl Ownership {
    pub(crate) fn on_request(&mut self, ctx: &mut Context<'_>, id: u64, request: Request) {
        let timeout = match request {
            _ if !self.has_session => TIMEOUT_WITHOUT_SESSION,
            Request::Unload { .. } => self.settings.unload_timeout,
            _ => self.settings.lookup_timeout,
        };
        let (namespace, hash) = request.position();
        let key = (namespace.clone(), hash, id);
        let waiting = Waiting {
            request,
            deadline: ctx.now.instant.after(timeout),
            is_refreshed: false,
            unloading: None,
            is_split_written: false,
        };
        self.advance_request(ctx, key, waiting);
    }

    /// Evaluates the requests whose hash is in `range`.
    pub(crate) fn advance_requests(
        &mut self,
        ctx: &mut Context<'_>,
        namespace: &NamespaceName,
        range: BundleRange,
    ) {
        let keys = (namespace.clone(), range.lower, 0)..=(namespace.clone(), range.upper, u64::MAX);
        let due: Vec<_> = (self.requests.waiting.extract_if(keys, |_, _| true)).collect();
        for (key, waiting) in due {
            (self.requests.deadlines).remove(&(waiting.deadline, key.clone()));
            self.advance_request(ctx, key, waiting);
        }
    }

    /// Fails the requests whose time is up, and all of them once the broker has left.
    pub(crate) fn expire_requests(&mut self, ctx: &mut Context<'_>) {
        while let Some(deadline) = self.requests.next_deadline()
            && (deadline <= ctx.now.instant || self.has_left)
            && let Some((_, key)) = self.requests.deadlines.pop_first()
        {
            self.requests.waiting.remove(&key);
            let error = ClusterError::Unavailable(self.timeout_reason(&key.0));
            let (id, result) = (key.2, Err(error));
            ctx.effects.push(Effect::Respond { id, result });
        }
    }

    fn timeout_reason(&self, namespace: &NamespaceName) -> String {
        match self.mirror.last_error() {
            _ if self.has_left => "The broker is shutting down, try again".to_owned(),
            _ if !self.has_session => "The broker has no metadata session, try again".to_owned(),
            Some(error) => format!("A bundle of {namespace} is not ready, try again: {error}"),
            None => format!("A bundle of {namespace} is being unloaded or assigned, try again"),
        }
    }

    fn advance_request(&mut self, ctx: &mut Context<'_>, key: WaitingKey, mut waiting: Waiting) {
        let result = match self.evaluate(ctx, &key.0, &mut waiting).transpose() {
            Some(result) => result,
            None if self.requests.len() >= self.settings.waiting_requests_max => {
                let text = "Too many lookups are waiting (maxConcurrentLookupRequest), try again";
                Err(ClusterError::TooManyRequests(text.to_owned()))
            }
            None => {
                (self.requests.deadlines).insert((waiting.deadline, key.clone()));
                self.requests.waiting.insert(key, waiting);
                return;
            }
        };
        ctx.effects.push(Effect::Respond { id: key.2, result });
    }

    /// Refuses a request, and reports bundles, only after reading the policies again: another
    /// broker may have just created the namespace or split the bundle.
    fn evaluate(
        &mut self,
        ctx: &mut Context<'_>,
        namespace: &NamespaceName,
        waiting: &mut Waiting,
    ) -> Progress<Response> {
        if !self.is_current {
            return Ok(None);
        }
        let progress = match waiting.request.clone() {
            Request::Lookup(target, assign) => {
                let route = self.lookup(ctx, namespace, target, assign);
                route.map(|route| route.map(Response::Route))
            }
            Request::Bundles(_) => self.bundles(namespace).map(Response::Bundles).map(Some),
            Request::Unload {
                bundle,
                destination,
            } => self.unload(ctx, &bundle, destination, &mut waiting.unloading),
            Request::Split {
                bundle,
                boundaries,
                unload,
            } => self.split(&bundle, &boundaries, unload, &mut waiting.is_split_written),
        };
        if !matches!(progress, Err(_) | Ok(Some(Response::Bundles(_)))) {
            return progress;
        }
        let paths = [paths::policies(namespace), paths::local_policies(namespace)];
        let is_settled = paths.iter().all(|path| self.mirror.is_settled(path));
        if is_settled && waiting.is_refreshed {
            return progress;
        }
        // Reads that are under way are shared, so that a stream of requests cannot prolong them.
        if is_settled {
            paths.into_iter().for_each(|path| self.mirror.refresh(path));
        }
        waiting.is_refreshed = true;
        Ok(None)
    }

    fn policies(&self, name: &NamespaceName) -> Result<&Policies, ClusterError> {
        let namespace = self.view.namespaces.get(name);
        match namespace.and_then(|found| found.policies.as_ref()) {
            Some(Ok(policies)) => Ok(policies),
            Some(Err(reason)) => Err(unreadable(&paths::policies(name), reason)),
            None => Err(ClusterError::NotFound("Namespace not found".to_owned())),
        }
    }

    /// The local policies, and the condition under which to replace them.
    fn local_policies(
        &self,
        name: &NamespaceName,
    ) -> Result<(Option<&LocalPolicies>, Expect), ClusterError> {
        let namespace = self.view.namespaces.get(name);
        match namespace.and_then(|found| found.local_policies.as_ref()) {
            Some((Ok(local), version)) => Ok((Some(local), Expect::Version(*version))),
            Some((Err(reason), _)) => Err(unreadable(&paths::local_policies(name), reason)),
            None => Ok((None, Expect::Absent)),
        }
    }

    /// The bundles in the local policies, or else those that the namespace was created with.
    fn bundles(&self, name: &NamespaceName) -> Result<Bundles, ClusterError> {
        let initial = self.policies(name)?.bundles.as_ref();
        let (local, _) = self.local_policies(name)?;
        let bundles = local.and_then(|local| local.bundles.as_ref()).or(initial);
        Ok(bundles.cloned().unwrap_or_default())
    }

    fn write_bundles(
        &mut self,
        name: &NamespaceName,
        bundles: Bundles,
    ) -> Result<(), ClusterError> {
        let (local, expect) = self.local_policies(name)?;
        let mut local = local.cloned().unwrap_or_default();
        local.bundles = Some(bundles);
        let mode = (expect, KeyKind::Persistent);
        (self.mirror).put(paths::local_policies(name), encode(&local), mode, None);
        Ok(())
    }

    fn lookup(
        &mut self,
        ctx: &mut Context<'_>,
        name: &NamespaceName,
        target: Target,
        assign: Assign,
    ) -> Progress<Route> {
        let policies = self.policies(name)?;
        if !policies.includes(&self.cluster) {
            return self.peer_cluster(name, policies).map(Some);
        }
        let bundles = self.bundles(name)?;
        let bundle = match target {
            Target::Topic(topic) => bundles.bundle_of(&topic),
            Target::Bundle(bundle) if has_range(&bundles, bundle.range) => bundle,
            Target::Bundle(bundle) => return Err(no_such_bundle(&bundle)),
        };
        if let Some(holding) = self.holdings.get(&bundle) {
            let is_moving = self.view.is_moving(&bundle, &holding.lease.to_string());
            return Ok((holding.phase == Phase::Serving && !is_moving).then_some(Route::Local));
        }
        if let Some(owner) = self.view.owner(&bundle) {
            let lease = owner.lease.as_deref();
            let is_moving = lease.is_some_and(|lease| self.view.is_moving(&bundle, lease));
            // A node with this broker's id is left from before a restart or a lost session.
            let is_ready = !is_moving && !owner.disabled && owner.address.id != self.address.id;
            return Ok(is_ready.then(|| Route::Owner(Arc::clone(&owner.address))));
        }
        if !self.is_free(&bundle) || self.view.assignment(&bundle).is_some() {
            return Ok(None);
        }
        if assign == Assign::No {
            return Ok(Some(Route::Unowned));
        }
        if self.view.is_served(&bundle, &self.cluster) != Some(true) {
            return self.write_bundles(name, bundles).map(|()| None);
        }
        self.find_owner(ctx, &bundle, assign)
    }

    /// Acquires a free bundle or redirects to the broker that decides.
    fn find_owner(
        &mut self,
        ctx: &mut Context<'_>,
        bundle: &Bundle,
        assign: Assign,
    ) -> Progress<Route> {
        if !self.is_joined() && self.draining.is_none() {
            return Ok(None);
        }
        let is_chosen = assign == Assign::Authoritative && self.is_active();
        let leader = self.leader().filter(|leader| leader.id != self.address.id);
        let (id, authoritative) = match leader.filter(|leader| self.view.is_active(&leader.id)) {
            _ if is_chosen => (self.address.id.clone(), true),
            Some(leader) => (leader.id.clone(), false),
            None => {
                let excluded = self.draining.as_ref().map(|_| self.address.id.as_str());
                let placed = self.load_manager.place(ctx.now.instant, bundle, excluded);
                let no_broker = |error| ClusterError::Unavailable(format!("{bundle}: {error}"));
                (placed.map_err(no_broker)?, true)
            }
        };
        if id == self.address.id {
            self.acquire(bundle);
            return Ok(None);
        }
        Ok(self.view.brokers.get(&id).map(|member| Route::Redirect {
            broker: Arc::clone(&member.address),
            authoritative,
        }))
    }

    fn peer_cluster(
        &self,
        name: &NamespaceName,
        policies: &Policies,
    ) -> Result<Route, ClusterError> {
        let own = self.view.clusters.get(&self.cluster);
        let peers = own.and_then(|own| own.peer_cluster_names.as_ref());
        let mut peers = peers.into_iter().flatten();
        let Some(peer) = peers.find(|peer| policies.includes(peer)) else {
            return Err(ClusterError::Precondition(format!(
                "Namespace missing local cluster name in clusters list: local_cluster={} ns={name}",
                self.cluster
            )));
        };
        match self.view.clusters.get(peer) {
            Some(cluster) => Ok(Route::PeerCluster(Arc::new(cluster.address(peer)))),
            None => Err(ClusterError::Precondition(format!(
                "Peer cluster {peer} data not found"
            ))),
        }
    }

    fn unload(
        &mut self,
        ctx: &mut Context<'_>,
        bundle: &Bundle,
        destination: Option<String>,
        unloading: &mut Option<String>,
    ) -> Progress<Response> {
        if !has_range(&self.bundles(&bundle.namespace)?, bundle.range) {
            // A split after the request has unloaded the bundle too.
            let done = unloading.as_ref().map(|_| Some(Response::Done));
            return done.ok_or_else(|| no_such_bundle(bundle));
        }
        if let Some(id) = destination.as_ref().filter(|id| !self.view.is_active(id)) {
            return Err(ClusterError::Precondition(format!(
                "Broker {id} is not active in cluster {}",
                self.cluster
            )));
        }
        let Some(owner) = self.view.owner(bundle) else {
            let is_idle = self.is_free(bundle) && self.view.assignment(bundle).is_none();
            return Ok(is_idle.then_some(Response::Done));
        };
        let (owner_id, lease) = (owner.address.id.clone(), owner.lease.clone());
        let Some(lease) = lease else {
            let text = format!("{bundle} is not owned by a Hulse broker");
            return Err(ClusterError::Precondition(text));
        };
        let has_moved = *unloading.get_or_insert_with(|| lease.clone()) != lease;
        if has_moved && destination.as_ref().is_none_or(|id| *id == owner_id) {
            return Ok(Some(Response::Done));
        }
        if !self.view.is_moving(bundle, &lease) {
            let next = destination.unwrap_or_else(|| {
                let placed = (self.load_manager).place(ctx.now.instant, bundle, Some(&owner_id));
                // Without another broker, the owner closes the topics and acquires them again.
                placed.unwrap_or(owner_id)
            });
            // A draining owner releases the bundle by itself.
            if self.view.is_active(&next) {
                self.assign(bundle, next, Some(lease));
            }
        }
        Ok(None)
    }

    /// Writes the new boundaries. The owner then releases the bundle, which no longer exists.
    fn split(
        &mut self,
        bundle: &Bundle,
        boundaries: &[u32],
        unload: bool,
        is_written: &mut bool,
    ) -> Progress<Response> {
        let BundleRange { lower, upper } = bundle.range;
        if boundaries.is_empty() || boundaries.iter().any(|at| *at <= lower || upper <= *at) {
            let text = format!("The split positions must be inside the range of {bundle}");
            return Err(ClusterError::Precondition(text));
        }
        let current = self.bundles(&bundle.namespace)?;
        let split = Bundles::new(current.boundaries().iter().chain(boundaries).copied());
        if *is_written && split == current {
            self.counters.bundles_split += 1;
            return Ok(Some(Response::Done));
        }
        if !has_range(&current, bundle.range) {
            return Err(no_such_bundle(bundle));
        }
        if split.ranges().len() > BUNDLES_MAX {
            let text = format!("A namespace cannot have more than {BUNDLES_MAX} bundles");
            return Err(ClusterError::Precondition(text));
        }
        let owner = self.view.owner(bundle).map(|it| it.address.id.clone());
        if let Some(owner) = owner.filter(|id| !unload && self.view.is_active(id)) {
            // The owner has to find the parts assigned to it when it sees the new boundaries.
            let mut is_assigned = true;
            for range in split.ranges().filter(|part| part.overlaps(bundle.range)) {
                let namespace = bundle.namespace.clone();
                let part = Bundle { namespace, range };
                if (self.view.assignment(&part)).is_none_or(|found| found.broker != owner) {
                    self.assign(&part, owner.clone(), None);
                    is_assigned = false;
                }
            }
            if !is_assigned {
                return Ok(None);
            }
        }
        *is_written = true;
        self.write_bundles(&bundle.namespace, split).map(|()| None)
    }
}

fn no_such_bundle(bundle: &Bundle) -> ClusterError {
    ClusterError::Precondition(format!("Invalid upper boundary for bundle {bundle}"))
}

fn unreadable(path: &str, reason: &str) -> ClusterError {
    ClusterError::Unavailable(format!("Cannot read {path}: {reason}"))
}
