//! Broker startup and shutdown.

use crate::addresses::Urls;
use crate::authorization::AuthorizationService;
use crate::connection::BrokerStage;
use crate::connection::read_turns::ReadTurns;
use crate::consumer_groups::ConsumerGroups;
use crate::context::{BrokerContext, Services};
use crate::embedded::DataDirectory;
use crate::handle::BrokerHandle;
use crate::membership::{self, ClusterStores};
use crate::memory_manager::MemoryManager;
use crate::metadata::initial::{self, ClusterUrls};
use crate::metadata::policy_notifier::PolicyNotifier;
use crate::metadata::topic_watch::TopicWatchManager;
use crate::registry::SessionRegistry;
use crate::remote_calls::RemoteCall;
use crate::replication::{self, Endpoints};
use crate::resources_client::ResourcesClient;
use crate::shard_client::ShardClient;
use crate::sockets::{BoundPort, Port, Sockets};
use crate::start_error::StartError;
use crate::supervisor::Supervisor;
use crate::threads::shard_inbox::ShardInbox;
use crate::threads::shard_thread::{self, ShardContext};
use crate::unacked_monitor::UnackedMonitor;
use crate::{BrokerSettings, addresses, authentication, components, idle_memory, listener};
use hulse_ledger_store::LedgerStore;
use hulse_metadata_store::{MetadataClient, MetadataStore};
use hulse_replicator::ReplicationSettings;
use hulse_session::SessionSettings;
use hulse_shard::ShardRequest;
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

/// How long connections may take to detach from their topics, capped at half the shutdown timeout.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a broker may take to read the cluster's state and register.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The stores that a broker runs on.
pub(crate) struct Storage {
    pub metadata: Arc<dyn MetadataStore>,
    pub ledgers: Arc<dyn LedgerStore>,
    /// The number of this start on this metadata. Generated producer names contain its last digits.
    pub instance: u64,
    /// Whether other brokers use the same stores.
    pub is_shared: bool,
    /// The metadata may be older than the data, so nothing that it does not list may be deleted.
    pub is_metadata_stale: bool,
    /// What is left of the broker's own disk, if it has one.
    pub publishable_bytes: Option<watch::Receiver<u64>>,
    /// Completes queued requests and closes both stores. Blocks.
    pub close: Box<dyn FnOnce() + Send + Sync>,
}

/// A running broker.
pub struct Broker {
    context: Arc<BrokerContext>,
    supervisor: Supervisor,
    stage: watch::Sender<BrokerStage>,
    binary_address: SocketAddr,
    web_address: SocketAddr,
    urls: (Urls, Urls),
    shard_threads: Vec<JoinHandle<()>>,
    close_storage: Box<dyn FnOnce() + Send + Sync>,
}

/// The result of stopping the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShutdownOutcome {
    /// Clients were notified and all state was saved.
    Clean,
    /// The timeout expired before all state was saved. Confirmed writes are safe, but messages may
    /// be redelivered.
    TimedOut,
    /// A fatal error occurred. Confirmed writes are safe, but messages may be redelivered.
    Failed(String),
}

impl Broker {
    /// Opens the embedded storage, starts the threads and begins accepting connections.
    ///
    /// `start_http` is given the bound HTTP ports and completes before the first client is accepted.
    pub async fn start<F: Future<Output = ()>>(
        mut settings: BrokerSettings,
        start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
    ) -> Result<Broker, StartError> {
        let directory = DataDirectory::lock(&settings)?;
        directory.fit(&mut settings)?;
        let open =
            |settings: &_, services: &_, inboxes: &_| directory.open(settings, services, inboxes);
        Broker::start_on(settings, Vec::new(), open, start_http).await
    }

    /// Like [`Broker::start`], with `disk` as the data directory. No other process may use it.
    pub async fn start_on_disk<F: Future<Output = ()>>(
        settings: BrokerSettings,
        disk: Arc<dyn hulse_io::Disk>,
        start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
    ) -> Result<Broker, StartError> {
        let directory = DataDirectory::on_disk(disk);
        let open =
            |settings: &_, services: &_, inboxes: &_| directory.open(settings, services, inboxes);
        Broker::start_on(settings, Vec::new(), open, start_http).await
    }

    /// Like [`Broker::start_on_disk`], on ports that outlast the broker. So do its clients, whose generated
    /// names must not be given out again on an empty disk: `instance` differs at each start.
    pub async fn start_ephemeral<F: Future<Output = ()>>(
        mut settings: BrokerSettings,
        disk: Arc<dyn hulse_io::Disk>,
        bound: Vec<BoundPort>,
        instance: u64,
        start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
    ) -> Result<Broker, StartError> {
        crate::embedded::use_small_segments(&mut settings)?;
        // Tests wait until their acks are stored.
        settings.topics.ack_save_delay = Duration::from_millis(2);
        let open = |settings: &_, services: &_, inboxes: &_| {
            let storage = DataDirectory::on_disk(disk)
                .after_starts(instance)
                .open(settings, services, inboxes)?;
            Ok(Storage {
                instance,
                ..storage
            })
        };
        Broker::start_on(settings, bound, open, start_http).await
    }

    /// Joins the cluster on these stores, whose metadata must have been initialized. Uses no local
    /// disk. `start_http` is as for [`Broker::start`].
    pub async fn start_in_cluster<F: Future<Output = ()>>(
        mut settings: BrokerSettings,
        stores: ClusterStores,
        start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
    ) -> Result<Broker, StartError> {
        settings.ledgers.is_clustered = true;
        settings.ledgers.outage_timeout = settings.cluster_settings.session_timeout;
        let metadata = MetadataClient::new(Arc::clone(&stores.metadata));
        let storage = Storage {
            instance: membership::next_instance(&metadata, &settings.cluster).await?,
            metadata: stores.metadata,
            ledgers: stores.ledgers,
            is_shared: true,
            is_metadata_stale: false,
            publishable_bytes: None,
            close: stores.close,
        };
        let (bookies, storage_health) = (Some(stores.bookies), Some(stores.health));
        let start_http = |handle, ports| {
            start_http(
                BrokerHandle {
                    bookies,
                    storage_health,
                    ..handle
                },
                ports,
            )
        };
        Broker::start_on(settings, Vec::new(), |_, _, _| Ok(storage), start_http).await
    }

    /// Starts on the stores that `open_storage` returns. It is called once the ports are bound.
    pub(crate) async fn start_on<F: Future<Output = ()>>(
        mut settings: BrokerSettings,
        bound: Vec<BoundPort>,
        open_storage: impl FnOnce(
            &BrokerSettings,
            &Services,
            &[Arc<ShardInbox>],
        ) -> Result<Storage, StartError>,
        start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
    ) -> Result<Broker, StartError> {
        let services = Services::new();
        let authenticator = authentication::authenticator(&settings, &services.clock)?;
        let sockets = Sockets::bind(&settings, bound).await?;
        let (binary_address, web_address) = (sockets.binary[0].address, sockets.web[0].address);
        let urls = sockets.urls(&settings.advertised_address);
        let advertised = addresses::binary(&settings, urls.0.clone());
        let web_urls = addresses::web(&settings, urls.1.clone());

        let inboxes: Vec<Arc<ShardInbox>> = (0..settings.shards).map(|_| Arc::default()).collect();
        let storage = open_storage(&settings, &services, &inboxes)?;
        let metadata = MetadataClient::new(Arc::clone(&storage.metadata));
        let dynamic = crate::dynamic_configuration::read(&mut settings, &metadata).await?;
        let broker_credentials = match storage.is_shared {
            true => authentication::broker_credentials(&mut settings)?,
            false => hulse_util::credentials::Credentials::none(),
        };
        let tls_connector = match storage.is_shared {
            true => hulse_util::tls::Connector::new(&settings.tls.broker_client())
                .map_err(|error| StartError::Tls("connections to other brokers", error))?,
            false => hulse_util::tls::Connector::default(),
        };
        if !storage.is_shared && !initial::is_left_to_superuser(&settings) {
            let urls = ClusterUrls {
                web: web_urls.clone(),
                binary: binary_urls(&advertised.main),
            };
            initial::initialize(&metadata, &settings.cluster, &urls).await?;
        }
        if settings.topics.transactions.is_enabled {
            // Pulsar's numbers.
            let count = if storage.is_shared { 16 } else { 1 };
            crate::metadata::coordinators::create(&metadata, &settings.cluster, count).await?;
        }
        let remotes = Arc::new(Endpoints::new(&settings, metadata.clone())?);
        let warnings = Arc::default();
        let policies =
            PolicyNotifier::start(&metadata, &settings, inboxes.clone(), Arc::clone(&warnings))
                .await?;
        let memory = Arc::new(MemoryManager::new(
            settings.inbound_bytes,
            settings.publish_buffer_bytes,
        ));
        let registry = Arc::new(SessionRegistry::new(Arc::clone(&memory)));
        let sessions = Arc::clone(&registry);
        let recheck = move || sessions.recheck_permissions();
        let authorization =
            AuthorizationService::start(&settings.authorization, &metadata, recheck).await?;
        let topic_watches = TopicWatchManager::start(
            &metadata,
            Arc::clone(&registry),
            settings.watched_patterns_max,
        );
        let shard_client: Arc<ShardClient> = Arc::default();
        let mut session_settings = components::session_settings(&settings, advertised);
        let mut cluster = None;
        if storage.is_shared {
            let (ledgers, size) = (
                Arc::clone(&storage.ledgers),
                settings.cluster_settings.ensemble_size,
            );
            tokio::spawn(membership::bookie_space::monitor(
                ledgers,
                size,
                inboxes.clone(),
            ));
            session_settings.is_clustered = true;
            // The next owner is not known yet when a topic's clients are told to reconnect.
            session_settings.send_assigned_broker_url = false;
            let (port, binary) = (web_address.port(), &session_settings.listeners.main);
            let address = membership::own_address(&settings, port, binary, web_urls.clone());
            cluster = Some(membership::start(
                &settings,
                address,
                Arc::clone(&storage.metadata),
                (Arc::clone(&shard_client), inboxes.clone()),
                services.clone(),
            )?);
        }
        let id = match storage.is_shared {
            true => {
                crate::metadata::compatibility::cluster_id(&metadata, &settings.cluster).await?
            }
            false => format!("standalone-{:016x}", RandomState::new().hash_one(0)),
        };
        let shared_store = storage.is_shared.then(|| metadata.clone());
        let context = Arc::new(BrokerContext {
            consumer_groups: ConsumerGroups::start(shared_store, Arc::clone(&registry))?,
            session_settings: Arc::new(session_settings),
            cluster,
            registry,
            resources: ResourcesClient::new(metadata, policies, topic_watches)
                .with_permissions(authorization.changes()),
            authorization,
            tls_connector,
            authenticator,
            broker_credentials,
            remotes,
            current_settings: watch::Sender::new(Arc::new(settings.clone())),
            description: addresses::description([&urls.0, &urls.1], id),
            inactive_topics: crate::inactive_topics::InactiveTopics::new(),
            shutdown_request: Default::default(),
            refusals: Default::default(),
            read_turns: ReadTurns::new(settings.socket_threads),
            warnings,
            ledgers: Arc::clone(&storage.ledgers),
            offloader: components::new_offloader(&settings, &storage),
            shard_client,
            memory,
            inboxes,
            counters: services.counters,
            clock: services.clock,
            settings,
        });
        crate::dynamic_configuration::start(Arc::clone(&context), &dynamic).await?;
        let (call_sender, calls) = mpsc::unbounded_channel();
        let shard_threads = start_shards(&context, &storage, &services.supervisor, &call_sender)?;
        if let Some(cluster) = &context.cluster {
            let started = timeout(JOIN_TIMEOUT, cluster.started()).await;
            started.map_err(|_| StartError::JoinTimeout(JOIN_TIMEOUT))?;
        }

        let stage = watch::Sender::new(BrokerStage::Serving);
        let handle = BrokerHandle::new(Arc::clone(&context), web_urls, stage.subscribe(), calls);
        start_http(handle, sockets.web).await;
        let unnamed = sockets.binary.into_iter().map(|port| (port, None));
        let named = sockets
            .named
            .into_iter()
            .map(|(port, name)| (port, Some(name)));
        for (port, listener_name) in unnamed.chain(named) {
            let mut session_settings = SessionSettings::clone(&context.session_settings);
            session_settings.listeners.port_listener = listener_name;
            tokio::spawn(listener::listen(
                Arc::clone(&context),
                Arc::new(session_settings),
                port,
                stage.subscribe(),
            ));
        }
        tokio::spawn(idle_memory::release_regularly(Arc::clone(
            &context.counters,
        )));
        if let Some(publishable) = storage.publishable_bytes {
            tokio::spawn(crate::embedded::disk_shares::enforce(
                Arc::clone(&context),
                publishable,
            ));
        }
        let unacked = UnackedMonitor::new(
            context.settings.unacked_max,
            context.inboxes.clone(),
            Arc::clone(&context.shard_client),
        );
        if let Some(monitor) = unacked {
            tokio::spawn(monitor.run());
        }
        Ok(Broker {
            context,
            supervisor: services.supervisor,
            stage,
            binary_address,
            web_address,
            urls,
            shard_threads,
            close_storage: storage.close,
        })
    }

    /// Tells whether this broker is its cluster's leader at the time of the call.
    pub fn leadership(&self) -> impl Fn() -> bool + Send + 'static + use<> {
        let context = Arc::downgrade(&self.context);
        move || {
            let context = context.upgrade();
            context.is_some_and(|context| {
                context
                    .cluster
                    .as_ref()
                    .is_some_and(|cluster| cluster.is_leader())
            })
        }
    }

    /// The bound address of the binary protocol: its plain port, or else its TLS port.
    pub fn binary_address(&self) -> SocketAddr {
        self.binary_address
    }

    /// The bound address of the HTTP server: its plain port, or else its TLS port.
    pub fn web_address(&self) -> SocketAddr {
        self.web_address
    }

    /// The URLs of the bound ports. The first two are those of [`Broker::binary_address`] and
    /// [`Broker::web_address`].
    pub fn urls(&self) -> Vec<&str> {
        let (binary, web) = &self.urls;
        let both = [binary, web].into_iter();
        let first = both.clone().filter_map(|urls| urls.select(false));
        let second = both.filter_map(|urls| urls.plain.as_ref().and(urls.tls.as_deref()));
        first.chain(second).collect()
    }

    /// Waits for a fatal error and returns its reason. The caller must then exit immediately,
    /// without [`Broker::stop`].
    pub async fn failed(&self) -> String {
        self.supervisor.failed().await
    }

    /// Waits until an admin asks the broker to stop.
    pub async fn shutdown_requested(&self) {
        self.context.shutdown_request.notified().await;
    }

    /// Stops accepting connections, notifies clients and saves all state. In a cluster it first
    /// hands its bundles to other brokers, in at most half the shutdown timeout.
    pub async fn stop(self) -> ShutdownOutcome {
        let timeout = self.context.current_settings().shutdown_timeout;
        let started = Instant::now();
        if let Some(cluster) = &self.context.cluster
            && (timeout_at(started + timeout / 2, cluster.drain()).await).is_err()
        {
            tracing::warn!("not every bundle was handed to another broker in time");
        }
        self.stage.send_replace(BrokerStage::Draining);
        let remaining = timeout.saturating_sub(started.elapsed());
        let drain_deadline = Instant::now() + (remaining / 2).min(DRAIN_TIMEOUT);
        drain_connections(&self.context.registry, drain_deadline).await;
        self.stage.send_replace(BrokerStage::Stopped);
        if let Some(cluster) = &self.context.cluster {
            cluster.stop();
        }
        for inbox in &self.context.inboxes {
            inbox.push([hulse_shard::ShardInput::Request(ShardRequest::Shutdown)]);
        }
        let Broker {
            shard_threads,
            close_storage,
            supervisor,
            ..
        } = self;
        let saving = spawn_blocking(move || {
            // Join the shards first, because they still write to storage.
            for thread in shard_threads {
                let _ = thread.join();
            }
            close_storage();
        });
        tokio::select! {
            biased;
            reason = supervisor.failed() => ShutdownOutcome::Failed(reason),
            saved = timeout_at(started + timeout, saving) => match saved {
                Ok(_) => ShutdownOutcome::Clean,
                Err(_) => ShutdownOutcome::TimedOut,
            },
        }
    }
}

fn binary_urls(address: &hulse_session::ServiceAddress) -> Urls {
    Urls {
        plain: address.url.clone(),
        tls: address.url_tls.clone(),
    }
}

fn start_shards(
    context: &BrokerContext,
    storage: &Storage,
    supervisor: &Supervisor,
    remote_calls: &mpsc::UnboundedSender<RemoteCall>,
) -> Result<Vec<JoinHandle<()>>, StartError> {
    // A restore takes the number back while producers keep their names, so the time is part of it.
    let now_ms = std::time::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_millis() as u64;
    let instance = now_ms * 1000 + storage.instance % 1000;
    let start = |(index, inbox): (usize, &Arc<ShardInbox>)| {
        let mut shard =
            components::new_shard(&context.settings, index, instance, storage.is_shared);
        let authorization = Arc::clone(&context.authorization);
        shard.set_dead_letter_authorizer(Box::new(move |topic, request| {
            authorization.authorize_dead_letter(topic, request)
        }));
        shard.enable_replication(ReplicationSettings {
            cluster: context.settings.cluster.clone(),
            ..context.settings.replication.clone()
        });
        let peers = membership::dead_letters::Peers {
            own_urls: binary_urls(&context.session_settings.listeners.main),
            needs_tls: context.settings.tls.client_enabled,
            connector: context.tls_connector.clone(),
            credentials: context.broker_credentials.clone(),
        };
        let remote_dead_letters = context
            .cluster
            .clone()
            .map(|cluster| membership::dead_letters::start(cluster, peers, Arc::clone(inbox)));
        let shard_context = ShardContext {
            remote_dead_letters,
            remote_calls: remote_calls.clone(),
            inactive: context.inactive_topics.sender.clone(),
            replication: replication::start(Arc::clone(&context.remotes), Arc::clone(inbox)),
            inbox: Arc::clone(inbox),
            inboxes: context.inboxes.clone(),
            registry: Arc::clone(&context.registry),
            ledgers: storage.ledgers.connect(Arc::clone(inbox) as _),
            offloader: Arc::clone(&context.offloader),
            metadata: Arc::clone(&storage.metadata),
            shard_client: Arc::clone(&context.shard_client),
            warnings: Arc::clone(&context.warnings),
            clock: context.clock.clone(),
            counters: Arc::clone(&context.counters),
        };
        shard_thread::start(supervisor, index, shard, shard_context).map_err(StartError::Thread)
    };
    context.inboxes.iter().enumerate().map(start).collect()
}

/// Waits until all connections have closed or the deadline passes.
async fn drain_connections(registry: &SessionRegistry, deadline: Instant) {
    if timeout_at(deadline, registry.wait_until_empty())
        .await
        .is_err()
    {
        tracing::warn!(
            "dropping {} connections that did not close in time",
            registry.connections()
        );
    }
}

/// `scheme://host:port`, with brackets around an IPv6 address.
pub fn url(scheme: &str, host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("{scheme}://[{host}]:{port}")
    } else {
        format!("{scheme}://{host}:{port}")
    }
}
