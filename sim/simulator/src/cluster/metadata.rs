//! The metadata store and each broker's connection to it.
//!
//! The store keeps the order only of requests that share a path. As in etcd, a broker whose session
//! has expired can still write persistent keys, so only the lease condition stops it.

use super::broker::{Caller, Input};
use super::{CLUSTER, ClusterSimulation, Defect, Event, ProcessEvent, SESSION_TIMEOUT};
use bytes::Bytes;
use hulse_bookkeeper_wire::metadata::{self, LedgerMetadataFormat};
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path, restore_path};
use hulse_io::Rng;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Tree,
};
use hulse_model::paths::ledgers::{self, PathKind, ROOT};
use hulse_model::paths::{self, cluster::LEASES};
use hulse_model::{Bundles, Instant, NamespaceName};
use hulse_quorum::{generator_number, generator_path};
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

#[derive(Clone, Default)]
pub(super) struct MetadataServer {
    tree: Tree,
    live_sessions: BTreeSet<u64>,
    last_session: u64,
}

#[derive(Default)]
pub(super) struct MetadataConnection {
    session: u64,
    /// The broker knows that `session` has ended, and has no new one yet.
    is_lost: bool,
    /// Requests wait and notifications are dropped.
    is_partitioned: bool,
    requests: VecDeque<Pending>,
    is_step_scheduled: bool,
    /// Keeps replies and notifications in order.
    last_arrival: Instant,
}

struct Pending {
    caller: Caller,
    request: MetadataRequest,
    /// The caller got `Timeout`, but the request has yet to take effect.
    has_timed_out: bool,
}

impl MetadataServer {
    pub fn connect(&mut self) -> MetadataConnection {
        MetadataConnection {
            session: self.new_session(),
            ..MetadataConnection::default()
        }
    }

    pub fn exists(&self, path: &str) -> bool {
        matches!(self.tree.get(path), Ok(Some(_)))
    }

    pub fn get(&self, path: &str) -> Option<Bytes> {
        Some(self.tree.get(path).ok()??.0)
    }

    pub fn generation(&self, bookie: &str) -> StoredGeneration {
        StoredGeneration::decode(&self.get(&generation_path(ROOT, bookie)).unwrap_or_default())
    }

    pub fn has_ledger(&self, ledger: i64) -> bool {
        self.exists(&ledgers::ledger_path(ledger))
    }

    pub fn ledger(&self, ledger: i64) -> Option<LedgerMetadataFormat> {
        metadata::decode(&self.get(&ledgers::ledger_path(ledger))?).ok()
    }

    /// The id and the encoded metadata of every ledger.
    pub fn ledgers(&self) -> Vec<(i64, Bytes)> {
        let ledger = |(path, value, _): (&str, &Bytes, _)| match ledgers::path_kind(path) {
            PathKind::Ledger(id) => Some((id, value.clone())),
            _ => None,
        };
        self.tree.iter().filter_map(ledger).collect()
    }

    /// The ledgers that are marked for repair, with their marks.
    pub fn marks(&self) -> Vec<(i64, Bytes)> {
        let mark = |(path, value, _): (&str, &Bytes, _)| {
            Some((path.rsplit_once("/urL")?.1.parse().ok()?, value.clone()))
        };
        self.tree.iter().filter_map(mark).collect()
    }

    /// The id that the generator gives out next.
    pub fn next_ledger(&self) -> i64 {
        let generators = self.tree.children(&ledgers::long_ids(ROOT));
        let high = generator_number(&generators.unwrap_or_default());
        let low = self.tree.next_numbers().get(&generator_path(ROOT, high));
        high << 32 | low.map_or(0, |low| low.cast_signed())
    }

    /// The current bundles of a namespace.
    pub fn bundles(&self, namespace: &NamespaceName) -> Bundles {
        let paths = [paths::local_policies(namespace), paths::policies(namespace)];
        let bundles = paths.iter().find_map(|path| {
            let mut policies: Value = serde_json::from_slice(&self.tree.get(path).ok()??.0).ok()?;
            serde_json::from_value(policies["bundles"].take()).ok()
        });
        bundles.expect("the namespace has bundles")
    }

    fn new_session(&mut self) -> u64 {
        self.last_session += 1;
        self.live_sessions.insert(self.last_session);
        self.last_session
    }
}

impl MetadataConnection {
    pub fn session(&self) -> u64 {
        self.session
    }

    pub fn is_partitioned(&self) -> bool {
        self.is_partitioned
    }

    /// Takes the first request or, if `may_overtake`, the second one if it is independent.
    fn next_request(&mut self, may_overtake: bool) -> Option<Pending> {
        let overtakes = may_overtake
            && self.requests.get(1).is_some_and(|second| {
                let first = &self.requests[0].request;
                !paths_of(first).any(|path| paths_of(&second.request).any(|other| other == path))
            });
        self.requests.remove(usize::from(overtakes))
    }
}

impl ClusterSimulation {
    pub(super) fn initialize_metadata(&mut self) {
        let namespace = self.plan.topics[0].namespace().clone();
        let bundles = Bundles::equal(self.cluster.bundles);
        let policies = json!({"replication_clusters": [CLUSTER], "bundles": bundles});
        self.write_key(&paths::cluster(CLUSTER), Some(Bytes::from_static(b"{}")));
        self.write_key(
            &paths::policies(&namespace),
            Some(policies.to_string().into()),
        );
    }

    /// Writes or deletes a key as another program.
    pub(super) fn write_key(&mut self, path: &str, value: Option<Bytes>) {
        let (tree, wall) = (&mut self.metadata.tree, self.events.now().wall);
        let result = match value {
            Some(value) => tree
                .put(path, value, Expect::Anything, KeyKind::Persistent, 0, wall)
                .map(drop),
            None => tree.delete(path, Expect::Anything).map(drop),
        };
        result.expect("the path is valid");
        self.notify(path);
    }

    /// Applies a request of auto-recovery or of an operator's command.
    pub(super) fn apply_for_tool(&mut self, request: &MetadataRequest) -> MetadataReply {
        let (reply, changed) = self.apply_to_tree(request, 0);
        changed.iter().for_each(|path| self.notify(path));
        reply
    }

    /// Restarts the store on a backup. As in etcd, the sessions in the backup go on or expire, and
    /// later ones are lost.
    pub(super) fn replace_metadata(&mut self, backup: MetadataServer) {
        let instances = Vec::from_iter(self.processes.keys().copied());
        (instances.iter()).for_each(|instance| self.interrupt_metadata_changes(*instance));
        for ended in backup
            .live_sessions
            .difference(&self.metadata.live_sessions)
        {
            self.events
                .schedule_after(SESSION_TIMEOUT, Event::ExpireSession(*ended));
        }
        (self.metadata.tree, self.metadata.live_sessions) = (backup.tree, backup.live_sessions);
        for instance in instances {
            let session = self.processes[&instance].metadata.session;
            let event = match self.metadata.live_sessions.contains(&session) {
                true => ProcessEvent::NewSession,
                false => ProcessEvent::SessionLost(session),
            };
            let at = self.arrival_time();
            self.events.schedule_at(at, Event::Process(instance, event));
        }
    }

    /// A broker restarts its session when the restore key appears, and when it disappears.
    pub(super) fn follow_restore_key(&mut self, instance: u32) {
        let exists = self.metadata.exists(&restore_path(ROOT));
        if let Some(process) = self.processes.get_mut(&instance)
            && !process.metadata.is_partitioned
            && std::mem::replace(&mut process.has_seen_restore, exists) != exists
        {
            let session = process.metadata.session;
            self.report_lost_session(instance, session);
            let at = self.arrival_time();
            self.events.schedule_at(at, Event::ExpireSession(session));
        }
    }

    pub(super) fn submit_metadata(
        &mut self,
        instance: u32,
        caller: Caller,
        request: MetadataRequest,
    ) {
        if let Some(connection) = self.connection(instance) {
            connection.requests.push_back(Pending {
                caller,
                request,
                has_timed_out: false,
            });
            self.schedule_metadata_step(instance);
        }
    }

    /// Handles some of a broker's requests.
    pub(super) fn step_metadata(&mut self, instance: u32) {
        let Some(connection) = self.connection(instance) else {
            return;
        };
        connection.is_step_scheduled = false;
        if connection.is_partitioned {
            return;
        }
        let waiting = connection.requests.len() as u64;
        for _ in 0..=self.rng.below(waiting + 1) {
            let may_overtake = self.rng.chance(1, 4);
            let Some(pending) = self
                .connection(instance)
                .and_then(|it| it.next_request(may_overtake))
            else {
                break;
            };
            if pending.has_timed_out {
                self.apply_unconfirmed(instance, &pending);
            } else if !self.draining && self.rng.chance(self.cluster.metadata_timeouts, 1000) {
                self.time_out(instance, &pending);
                if self.rng.chance(2, 3)
                    && let Some(connection) = self.connection(instance)
                {
                    connection.requests.push_front(Pending {
                        has_timed_out: true,
                        ..pending
                    });
                    break;
                }
            } else {
                let reply = self.apply_request(instance, &pending);
                self.send_metadata_reply(instance, pending.caller, reply);
            }
        }
        self.schedule_metadata_step(instance);
    }

    /// Fails the changes in flight. Each may have been applied.
    pub(super) fn interrupt_metadata_changes(&mut self, instance: u32) {
        let Some(connection) = self.connection(instance).filter(|it| !it.is_partitioned) else {
            return;
        };
        let requests = std::mem::take(&mut connection.requests);
        let applied = self.rng.below(requests.len() as u64 + 1) as usize;
        for (at, pending) in requests.iter().enumerate() {
            if at < applied {
                self.apply_unconfirmed(instance, pending);
            }
            self.time_out(instance, pending);
        }
    }

    pub(super) fn begin_metadata_partition(&mut self, instance: u32) {
        self.interrupt_metadata_changes(instance);
        if let Some(connection) = self.connection(instance) {
            connection.is_partitioned = true;
        }
    }

    pub(super) fn end_metadata_partition(&mut self, instance: u32) {
        if let Some(connection) = self.connection(instance) {
            connection.is_partitioned = false;
        }
        self.log(format_args!(
            "broker {instance} reaches the metadata store again"
        ));
        self.reconnect_metadata(instance);
        self.follow_restore_key(instance);
        self.schedule_metadata_step(instance);
    }

    pub(super) fn expire_session(&mut self, session: u64) {
        if self.metadata.live_sessions.remove(&session) {
            self.log(format_args!("metadata session {session} ends"));
            for path in self.metadata.tree.end_session(session) {
                self.notify(&path);
            }
        }
    }

    /// Tells the broker that its session has ended, and fails its pending requests.
    pub(super) fn report_lost_session(&mut self, instance: u32, session: u64) {
        let Some(connection) = self
            .connection(instance)
            .filter(|it| it.session == session && !it.is_lost)
        else {
            return;
        };
        connection.is_lost = true;
        let requests = std::mem::take(&mut connection.requests);
        self.counts.add("metadata sessions lost");
        self.log(format_args!("broker {instance} has lost session {session}"));
        self.send_metadata_reply(instance, Caller::Ownership, MetadataReply::SessionLost);
        for pending in &requests {
            self.time_out(instance, pending);
        }
        let delay = self.random_delay(Duration::from_millis(20));
        self.events
            .schedule_after(delay, Event::Process(instance, ProcessEvent::NewSession));
    }

    /// Resumes the broker's session, or starts a new one if the broker knows that it has none.
    pub(super) fn reconnect_metadata(&mut self, instance: u32) {
        let process = self.processes.get_mut(&instance);
        let Some(connection) = process
            .map(|it| &mut it.metadata)
            .filter(|it| !it.is_partitioned)
        else {
            return;
        };
        if std::mem::take(&mut connection.is_lost) {
            connection.session = self.metadata.new_session();
        }
        if self.metadata.live_sessions.contains(&connection.session) {
            for caller in (0..self.plan.shards)
                .map(Caller::Ledgers)
                .chain([Caller::Ownership])
            {
                self.send_metadata_reply(instance, caller, MetadataReply::SessionEstablished);
            }
        }
    }

    fn connection(&mut self, instance: u32) -> Option<&mut MetadataConnection> {
        Some(&mut self.processes.get_mut(&instance)?.metadata)
    }

    fn schedule_metadata_step(&mut self, instance: u32) {
        let connection = self
            .connection(instance)
            .filter(|it| !it.requests.is_empty());
        if connection.is_some_and(|it| !std::mem::replace(&mut it.is_step_scheduled, true)) {
            let at = self.arrival_time();
            self.events.schedule_at(at, Event::MetadataStep(instance));
        }
    }

    fn time_out(&mut self, instance: u32, pending: &Pending) {
        if !pending.has_timed_out {
            let path = pending.request.path();
            self.counts.add("metadata timeouts");
            self.log(format_args!(
                "broker {instance}: a request for {path} times out"
            ));
            let reply = pending
                .request
                .failed(MetadataError::Timeout(path.to_owned()));
            self.send_metadata_reply(instance, pending.caller, reply);
        }
    }

    fn apply_unconfirmed(&mut self, instance: u32, pending: &Pending) {
        if pending.request.is_change() {
            self.counts.add("metadata changes applied after a timeout");
            self.apply_request(instance, pending);
        }
    }

    fn apply_request(&mut self, instance: u32, pending: &Pending) -> MetadataReply {
        let connection = &self.processes[&instance].metadata;
        let (session, request) = (connection.session, &pending.request);
        let has_session = !connection.is_lost && self.metadata.live_sessions.contains(&session);
        if is_ephemeral_put(request) && !has_session {
            return request.failed(MetadataError::Timeout(request.path().to_owned()));
        }
        let is_of_shard = matches!(pending.caller, Caller::Shard(_));
        let (mut reply, changed) = self.apply_to_tree(request, session);
        if self.defect == Some(Defect::HidesLeases) {
            hide_other_leases(&mut reply, instance);
        }
        match &reply {
            MetadataReply::Put {
                result: Err(error), ..
            }
            | MetadataReply::Deleted {
                result: Err(error), ..
            } => {
                if is_of_shard
                    && matches!(error, MetadataError::BadVersion(path, _) if path.starts_with(LEASES))
                {
                    self.counts.add("writes refused by a lease");
                }
                self.log(format_args!(
                    "broker {instance} cannot change {}: {error}",
                    request.path()
                ));
            }
            MetadataReply::Put { .. } => {
                self.log(format_args!("broker {instance} writes {}", request.path()))
            }
            MetadataReply::Deleted { path, .. } => {
                self.log(format_args!("broker {instance} deletes {path}"))
            }
            _ => {}
        }
        if let Some(path) = changed {
            self.notify(&path);
        }
        reply
    }

    /// Returns the reply and the changed path.
    fn apply_to_tree(
        &mut self,
        request: &MetadataRequest,
        session: u64,
    ) -> (MetadataReply, Option<String>) {
        if self.is_store_full() && request.is_change() {
            let error =
                MetadataError::Io(request.path().to_owned(), "the store is full".to_owned());
            return (request.failed(error), None);
        }
        (self.metadata.tree).apply(request, session, self.events.now().wall)
    }

    fn notify(&mut self, path: &str) {
        let (mut watchers, is_restore_key) = (Vec::new(), path == restore_path(ROOT));
        if hulse_ownership::watched_paths().any(|prefix| path.starts_with(prefix)) {
            watchers.push(Caller::Ownership);
        } else if is_restore_key || path.starts_with(&ledgers::writable_bookies(ROOT)) {
            watchers.extend((0..self.plan.shards).map(Caller::Ledgers));
        }
        let connected = self
            .processes
            .iter()
            .filter(|(_, it)| !it.metadata.is_partitioned && !it.metadata.is_lost);
        for instance in connected
            .map(|(instance, _)| *instance)
            .collect::<Vec<u32>>()
        {
            if is_restore_key {
                let (at, event) = (self.arrival_time(), ProcessEvent::RestoreKeyChanged);
                self.events.schedule_at(at, Event::Process(instance, event));
            }
            for watcher in &watchers {
                let path = path.to_owned();
                self.send_metadata_reply(instance, *watcher, MetadataReply::Changed { path });
            }
        }
    }

    fn send_metadata_reply(&mut self, instance: u32, caller: Caller, reply: MetadataReply) {
        let earliest = self.arrival_time();
        if let Some(connection) = self.connection(instance) {
            let at = connection.last_arrival.max(earliest);
            connection.last_arrival = at;
            self.schedule_input(at, instance, Input::Metadata(caller, reply));
        }
    }
}

/// The target of a request and the paths of its conditions.
fn paths_of(request: &MetadataRequest) -> impl Iterator<Item = &str> {
    let conditions = match request {
        MetadataRequest::OnlyIf { conditions, .. } => conditions.as_slice(),
        _ => &[],
    };
    let paths = conditions
        .iter()
        .map(|(Condition::Key(path, _) | Condition::NoChildren(path))| path.as_str());
    paths.chain([request.path()])
}

fn is_ephemeral_put(request: &MetadataRequest) -> bool {
    match request {
        MetadataRequest::Put { kind, .. } => kind.is_ephemeral(),
        MetadataRequest::OnlyIf { change, .. } => is_ephemeral_put(change),
        _ => false,
    }
}

fn hide_other_leases(reply: &mut MetadataReply, instance: u32) {
    if let MetadataReply::Children {
        path,
        result: Ok(names),
        ..
    } = reply
        && path.starts_with(LEASES)
    {
        // A lease is named `<range>_<instance>_<serial>`.
        names.retain(|name| name.contains(&format!("_{instance}_")));
    }
}
