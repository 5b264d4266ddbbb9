//! The task that runs the ownership state machine and performs its effects.

use super::bundle_load::{self, CpuMeter};
use super::handle::{ClusterHandle, ClusterStatus, Shared};
use super::probe::Prober;
use crate::BrokerSettings;
use crate::context::{Services, read_clock, to_std_instant};
use crate::shard_client::ShardClient;
use crate::start_error::StartError;
use crate::threads::shard_inbox::ShardInbox;
use bytes::Bytes;
use hulse_io::Rng;
use hulse_metadata_store::{MetadataReply, MetadataStore, SessionState, Stat, Watcher};
use hulse_model::Bundle;
use hulse_os_io::OsRng;
use hulse_ownership::{
    BrokerAddress, ClusterError, Effect, Input, Ownership, Request, Response, WATCH_OP_ID,
};
use hulse_shard::{ShardInput, ShardRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout_at;

/// Commands taken at once. Their metadata replies form one input.
const COMMANDS_PER_TURN: usize = 1024;

/// A message to the task. The queue has no limit of its own: the task never waits, and each caller
/// waits for its response.
pub(super) enum Command {
    Input(Input),
    Request(Request, oneshot::Sender<Result<Response, ClusterError>>),
    Inspect(Box<dyn FnOnce(&Ownership) + Send>),
    SettingsChanged,
    Stop,
}

/// Forwards the store's notifications to the task.
struct Notifications {
    commands: UnboundedSender<Command>,
    /// The store reports each session event to every watcher, so only one forwards them.
    forwards_session: bool,
}

impl Notifications {
    fn send(&self, notification: MetadataReply) {
        let input = Input::Metadata(vec![notification]);
        // The send fails once the broker has stopped.
        let _ = self.commands.send(Command::Input(input));
    }
}

impl Watcher for Notifications {
    fn on_change(&self, path: &str) {
        let path = path.to_owned();
        self.send(MetadataReply::Changed { path });
    }

    fn on_value(&self, path: &str, found: Option<&(Bytes, Stat)>) {
        self.send(MetadataReply::Got {
            op_id: WATCH_OP_ID,
            path: path.to_owned(),
            result: Ok(found.cloned()),
        });
    }

    fn on_session(&self, state: SessionState) {
        match state {
            _ if !self.forwards_session => {}
            SessionState::Lost => {
                tracing::warn!("lost the metadata session; giving up all bundles");
                self.send(MetadataReply::SessionLost);
            }
            SessionState::Established => self.send(MetadataReply::SessionEstablished),
        }
    }
}

struct Driver {
    ownership: Ownership,
    handle: ClusterHandle,
    status: watch::Sender<ClusterStatus>,
    metadata: Arc<dyn MetadataStore>,
    services: Services,
    cpu: CpuMeter,
    last_request_id: u64,
    callers: BTreeMap<u64, oneshot::Sender<Result<Response, ClusterError>>>,
    effects: Vec<Effect>,
}

/// Starts to join the cluster.
pub(crate) fn start(
    settings: &BrokerSettings,
    address: BrokerAddress,
    metadata: Arc<dyn MetadataStore>,
    (shard_client, inboxes): (Arc<ShardClient>, Vec<Arc<ShardInbox>>),
    services: Services,
) -> Result<ClusterHandle, StartError> {
    let (commands, queue) = unbounded_channel();
    for (index, prefix) in hulse_ownership::watched_paths().enumerate() {
        let watcher = Notifications {
            commands: commands.clone(),
            forwards_session: index == 0,
        };
        metadata.watch(prefix, Arc::new(watcher))?;
    }
    let cluster = &settings.cluster_settings;
    let waiting_max = cluster.ownership.waiting_requests_max;
    let (status, status_receiver) = watch::channel(ClusterStatus::default());
    let handle = ClusterHandle(Arc::new(Shared {
        id: address.id.clone(),
        settings: watch::Sender::new(cluster.ownership.clone()),
        commands,
        status: status_receiver,
        prober: Prober::new(cluster.session_timeout),
        waiting_lookups: Semaphore::new(waiting_max.min(Semaphore::MAX_PERMITS)),
        lookups: Default::default(),
        shard_client,
        inboxes,
    }));
    // Not the number of this start, which another broker gets again after a restore of the store. Any
    // reader of JSON takes 53 bits.
    let instance = OsRng::new().map_err(StartError::Rng)?.next_u64() >> 11;
    let (name, now) = (settings.cluster.clone(), read_clock(&services.clock));
    let driver = Driver {
        ownership: Ownership::new(
            cluster.ownership.clone(),
            name,
            address,
            instance,
            settings.version,
            now,
        ),
        handle: handle.clone(),
        status,
        metadata,
        services,
        cpu: CpuMeter::new(),
        last_request_id: 0,
        callers: BTreeMap::new(),
        effects: Vec::new(),
    };
    tokio::spawn(driver.run(queue));
    Ok(handle)
}

impl Driver {
    async fn run(mut self, mut queue: UnboundedReceiver<Command>) {
        let supervisor = self.services.supervisor.clone();
        let mut commands = Vec::new();
        while supervisor.catch_panic("ownership", || self.turn(&mut commands)) == Some(true) {
            let deadline = self.ownership.next_deadline();
            let deadline = deadline.unwrap_or(hulse_model::Instant(u64::MAX));
            let deadline = to_std_instant(&self.services.clock, deadline).into();
            // A timeout leaves `commands` empty.
            let _ = timeout_at(deadline, queue.recv_many(&mut commands, COMMANDS_PER_TURN)).await;
        }
    }

    /// Returns false once the task is to end.
    fn turn(&mut self, commands: &mut Vec<Command>) -> bool {
        let mut replies = Vec::new();
        let mut others = Vec::new();
        for command in commands.drain(..) {
            match command {
                Command::Input(Input::Metadata(mut more)) => replies.append(&mut more),
                other => others.push(other),
            }
        }
        // Like any input, this one also runs the timers.
        self.handle_input(Input::Metadata(replies));
        for command in others {
            match command {
                Command::Input(input) => self.handle_input(input),
                Command::Request(request, caller) => {
                    self.last_request_id += 1;
                    let id = self.last_request_id;
                    self.callers.insert(id, caller);
                    self.handle_input(Input::Request { id, request });
                }
                Command::Inspect(inspect) => inspect(&self.ownership),
                Command::SettingsChanged => {
                    let settings = self.handle.0.settings.borrow().clone();
                    (self.ownership).change_settings(read_clock(&self.services.clock), settings);
                }
                Command::Stop => return false,
            }
        }
        self.apply_effects();
        self.publish_role();
        true
    }

    fn handle_input(&mut self, input: Input) {
        let now = read_clock(&self.services.clock);
        self.ownership.handle(now, input, &mut self.effects);
    }

    fn apply_effects(&mut self) {
        let mut requests = Vec::new();
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Metadata(request) => requests.push(request),
                Effect::Respond { id, result } => {
                    // The caller may have stopped waiting.
                    drop(self.callers.remove(&id).map(|caller| caller.send(result)));
                }
                Effect::Acquired { bundle, lease } => self.acquire(bundle, &lease),
                Effect::Release {
                    bundle,
                    lease,
                    save,
                } => self.release(bundle, lease, save),
                Effect::MeasureLoad => self.measure_load(),
                Effect::SplitDue(bundle) => self.split(bundle),
                Effect::Left => self.status.send_modify(|status| status.has_left = true),
            }
        }
        if !requests.is_empty() {
            let handle = self.handle.clone();
            let on_replies = move |replies| handle.send(Command::Input(Input::Metadata(replies)));
            self.metadata.submit(requests, Box::new(on_replies));
        }
    }

    fn acquire(&self, bundle: Bundle, lease: &str) {
        tracing::info!("acquired bundle {bundle}");
        for inbox in &self.handle.0.inboxes {
            let (bundle, lease) = (bundle.clone(), lease.to_owned());
            inbox.push([ShardInput::BundleAcquired { bundle, lease }]);
        }
        (self.status).send_modify(|status| _ = status.owned.insert(bundle));
    }

    fn release(&self, bundle: Bundle, lease: String, save: bool) {
        tracing::info!("releasing bundle {bundle}");
        (self.status).send_modify(|status| _ = status.owned.remove(&bundle));
        let handle = self.handle.clone();
        // The requests are queued here, so that they precede a later acquisition of the bundle.
        let send = |inbox: &Arc<ShardInbox>| {
            let bundle = bundle.clone();
            let request = |id| ShardRequest::ReleaseBundle { id, bundle, save };
            handle.0.shard_client.send(inbox, request)
        };
        let sent: Vec<_> = handle.0.inboxes.iter().map(send).collect();
        tokio::spawn(async move {
            for request in sent {
                // Deleting the lease fences a shard that does not respond.
                if handle.0.shard_client.receive(request).await.is_none() {
                    tracing::warn!("a shard did not close the topics of {bundle} in time");
                }
            }
            handle.send(Command::Input(Input::Released { bundle, lease }));
        });
    }

    fn measure_load(&mut self) {
        let (handle, cpu) = (self.handle.clone(), Some(self.cpu.sample()));
        tokio::spawn(async move {
            let measured = bundle_load::measure(&handle.0.shard_client, &handle.0.inboxes).await;
            if let Some(all) = measured {
                let bundles = all.into_iter().map(|(name, (sum, _))| (name, sum));
                let bundles = bundles.collect();
                handle.send(Command::Input(Input::Load { bundles, cpu }));
            }
        });
    }

    fn split(&self, bundle: Bundle) {
        let handle = self.handle.clone();
        tokio::spawn(async move {
            let unload = handle.0.settings.borrow().load.unload_split_bundles;
            if let Err(error) = handle.split(bundle.clone(), None, Vec::new(), unload).await {
                tracing::warn!("cannot split bundle {bundle}: {error}");
            }
        });
    }

    fn publish_role(&self) {
        let ownership = &self.ownership;
        let (is_joined, is_leader) = (ownership.is_joined(), ownership.is_leader());
        let role = (is_joined, is_leader, ownership.is_id_taken());
        self.status.send_if_modified(|status| {
            let before = (status.is_joined, status.is_leader, status.is_id_taken);
            (status.is_joined, status.is_leader, status.is_id_taken) = role;
            let id = &self.handle.0.id;
            if is_joined && !before.0 {
                tracing::info!("joined the cluster as {id}");
            }
            if is_leader && !before.1 {
                tracing::info!("this broker is now the leader");
            }
            if status.is_id_taken && !before.2 {
                tracing::warn!(
                    "a broker with the id {id} is already registered; this broker takes no bundles \
                     until that session expires. If it does not, two brokers have the same \
                     advertisedAddress and webServicePort"
                );
            }
            before != role
        });
    }
}
