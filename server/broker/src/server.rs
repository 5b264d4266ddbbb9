//! Broker startup and shutdown.

use crate::budget::open_segments_max;
use crate::connection::BrokerStage;
use crate::context::{self, BrokerContext};
use crate::counters::Counters;
use crate::disk_monitor::{self, DiskMonitor};
use crate::handle::BrokerHandle;
use crate::memory_manager::MemoryManager;
use crate::policy_notifier::PolicyNotifier;
use crate::registry::SessionRegistry;
use crate::resources_client::ResourcesClient;
use crate::supervisor::Supervisor;
use crate::threads::journal::{Journal, JournalSettings};
use crate::threads::metadata::{self, MetadataQueue};
use crate::threads::shard_inbox::ShardInbox;
use crate::threads::shard_thread::{self, ShardContext};
use crate::topic_watch::TopicWatchManager;
use crate::unacked_monitor::UnackedMonitor;
use crate::{
    BrokerSettings, addresses, components, idle_memory, initial_metadata, listener, startup_checks,
};
use hulse_bookie::Bookie;
use hulse_disk_log::LogSettings;
use hulse_io::Rng;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_os_io::{DirectoryLock, OsClock, OsDisk, OsRng};
use hulse_reserve::{Reserve, ReserveAccess};
use hulse_session::{AllowAll, SessionSettings};
use hulse_shard::ShardRequest;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

/// Size of the metadata store's page cache.
pub(crate) const METADATA_CACHE_BYTES: usize = 4 * 1024 * 1024;

/// The entry log's subdirectory of the data directory.
const LOG_DIRECTORY: &str = "log";

/// How long connections may take to detach from their topics, capped at half the shutdown timeout.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the broker failed to start. Nothing was changed, except that a new data directory may have
/// been created.
#[derive(Debug, Error)]
pub enum StartError {
    /// The data directory is unusable or locked by another process.
    #[error("{0}")]
    Directory(io::Error),
    /// A port could not be bound.
    #[error("cannot listen on {address} ({key}): {reason}; {}", hint(reason, key))]
    Listen {
        /// Host and port.
        address: String,
        /// The key that sets the port.
        key: &'static str,
        /// The operating system error.
        reason: io::Error,
    },
    /// The directory contains unrelated files and no broker data.
    #[error(
        "{directory} contains {holds} but no broker data; choose an empty or new directory with --data-dir"
    )]
    ForeignDirectory {
        /// The directory.
        directory: String,
        /// The name of one file in it.
        holds: String,
    },
    /// The metadata store cannot be opened.
    #[error("{0}")]
    MetadataStore(#[from] hulse_metadata_store::embedded::OpenError),
    /// The metadata lists topics, but the entry log is missing.
    #[error(
        "the metadata lists topics, but there is no entry log in {0}; restore it from a backup \
         or choose another data directory"
    )]
    LogMissing(String),
    /// The metadata store cannot be written.
    #[error("cannot initialize the metadata store: {0}")]
    Metadata(#[from] hulse_metadata_store::MetadataError),
    /// The entry log cannot be opened.
    #[error("cannot open the entry log: {0}")]
    Log(#[from] hulse_disk_log::LogError),
    /// The system's random number source is unavailable.
    #[error("cannot read the system's random number source: {0}")]
    Rng(io::Error),
    /// A thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// A running broker.
pub struct Broker {
    context: Arc<BrokerContext>,
    supervisor: Supervisor,
    stage: watch::Sender<BrokerStage>,
    binary_address: SocketAddr,
    web_address: SocketAddr,
    shard_threads: Vec<JoinHandle<()>>,
    journal: Journal,
    metadata: Arc<MetadataQueue>,
    metadata_thread: JoinHandle<()>,
    _lock: DirectoryLock,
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
    /// Opens storage, starts the threads and begins accepting connections.
    ///
    /// `start_http` is given the bound HTTP port and completes before the first client is accepted.
    pub async fn start<F: Future<Output = ()>>(
        settings: BrokerSettings,
        start_http: impl FnOnce(BrokerHandle, TcpListener) -> F,
    ) -> Result<Broker, StartError> {
        startup_checks::check_data_directory(&settings.data_directory)?;
        let mut disk = OsDisk::new(&settings.data_directory).map_err(StartError::Directory)?;
        if settings.disk_bytes_max > 0 {
            disk = disk.with_quota(settings.disk_bytes_max);
        }
        let lock =
            DirectoryLock::acquire(&settings.data_directory).map_err(StartError::Directory)?;
        let binary = bind(
            &settings.bind_address,
            settings.binary_port,
            "brokerServicePort",
        )
        .await?;
        let web = bind(&settings.bind_address, settings.web_port, "webServicePort").await?;
        let (binary_address, web_address) = (address_of(&binary)?, address_of(&web)?);
        let mut extra_sockets = Vec::new();
        for address in &settings.bind_addresses {
            let socket = bind(&address.host, address.port, "bindAddresses").await?;
            extra_sockets.push((socket, address.listener.clone()));
        }
        let own_url = |scheme, at: SocketAddr| url(scheme, &settings.advertised_address, at.port());
        let advertised = addresses::binary(&settings, own_url("pulsar", binary_address));
        let (web_url, web_url_tls) = addresses::web(&settings, own_url("http", web_address));

        let clock = OsClock::new();
        let supervisor = Supervisor::default();
        let counters = Arc::new(Counters::default());
        let disk: Arc<dyn hulse_io::Disk> = Arc::new(disk);
        let has_log = startup_checks::has_log(disk.as_ref(), LOG_DIRECTORY);
        let sizes = disk_monitor::reserve_sizes(settings.segment_bytes);
        let reserve = Reserve::open(Arc::clone(&disk), disk_monitor::RESERVE_FILE, sizes)
            .map_err(StartError::Directory)?;
        let mut store = open_metadata(&reserve.disk(ReserveAccess::Full), has_log)?;
        let now = context::read_clock(&clock).wall;
        startup_checks::check_log_exists(&mut store, now, has_log, LOG_DIRECTORY)?;
        let urls = initial_metadata::ClusterUrls {
            web: web_url.clone(),
            binary: advertised.main.url.clone().unwrap_or_default(),
        };
        initial_metadata::initialize(&mut store, now, &settings.cluster, &urls)?;
        let instance = store.owner();
        let log_disk = reserve.disk(ReserveAccess::ExceptCritical);
        let bookie = open_bookie(Arc::new(log_disk), &settings)?;
        let highest_ledger = bookie.ledgers().into_iter().max();
        let collect_garbage =
            startup_checks::reconcile_ledger_counter(&mut store, now, highest_ledger)?;
        let inboxes: Vec<Arc<ShardInbox>> = (0..settings.shards)
            .map(|_| Arc::new(ShardInbox::default()))
            .collect();
        let disk_monitor = Arc::new(DiskMonitor::new(
            disk,
            reserve,
            bookie.spares(),
            settings.segment_bytes,
            inboxes.clone(),
            Arc::clone(&counters),
        ));
        let journal_disk_monitor = Arc::clone(&disk_monitor);
        let journal = Journal::start(
            &supervisor,
            bookie,
            JournalSettings {
                reader_threads: settings.reader_threads,
                compaction_bytes_per_second: settings.compaction_bytes_per_second,
                is_urgent: disk_monitor.is_low(),
            },
            Arc::clone(&counters),
            move || journal_disk_monitor.check_and_refill(),
        )
        .map_err(StartError::Thread)?;
        let metadata = Arc::new(MetadataQueue::default());
        let topic_watches = Arc::new(TopicWatchManager::default());
        let policy_notifier = PolicyNotifier {
            cluster: settings.cluster.clone(),
            topic_policies_enabled: settings.topic_policies_enabled,
            inboxes: inboxes.clone(),
        };
        policy_notifier.start(&mut store, now)?;
        disk_monitor.check();
        let metadata_thread = metadata::start(
            &supervisor,
            store,
            Arc::clone(&metadata),
            clock.clone(),
            Arc::clone(&counters),
            metadata::ChangeListeners {
                topic_watches: Arc::clone(&topic_watches),
                policy_notifier,
            },
        )
        .map_err(StartError::Thread)?;

        let memory = Arc::new(MemoryManager::new(settings.publish_buffer_bytes));
        let context = Arc::new(BrokerContext {
            session_settings: Arc::new(components::session_settings(&settings, advertised)),
            authorization: Arc::new(AllowAll),
            registry: Arc::new(SessionRegistry::new(Arc::clone(&memory))),
            resources: ResourcesClient::new(Arc::clone(&metadata), Arc::clone(&topic_watches)),
            shard_client: Arc::default(),
            memory,
            inboxes,
            counters: Arc::clone(&counters),
            clock: clock.clone(),
            settings,
        });
        let mut shard_threads = Vec::new();
        for (index, inbox) in context.inboxes.iter().enumerate() {
            let (shard, first_requests) =
                components::new_shard(&context.settings, index, instance, collect_garbage);
            journal.handle().send(first_requests, inbox);
            let shard_context = ShardContext {
                inbox: Arc::clone(inbox),
                inboxes: context.inboxes.clone(),
                registry: Arc::clone(&context.registry),
                journal: journal.handle(),
                metadata: Arc::clone(&metadata),
                shard_client: Arc::clone(&context.shard_client),
                clock: clock.clone(),
                counters: Arc::clone(&counters),
            };
            shard_threads.push(
                shard_thread::start(&supervisor, index, shard, shard_context)
                    .map_err(StartError::Thread)?,
            );
        }

        let stage = watch::Sender::new(BrokerStage::Serving);
        let handle = BrokerHandle::new(
            Arc::clone(&context),
            journal.handle(),
            (web_url, web_url_tls),
            stage.subscribe(),
        );
        start_http(handle, web).await;
        let sockets = std::iter::once((binary, None));
        let extra_sockets = extra_sockets
            .into_iter()
            .map(|(socket, name)| (socket, Some(name)));
        for (socket, listener_name) in sockets.chain(extra_sockets) {
            let mut session_settings = SessionSettings::clone(&context.session_settings);
            session_settings.listeners.port_listener = listener_name;
            tokio::spawn(listener::listen(
                Arc::clone(&context),
                Arc::new(session_settings),
                socket,
                stage.subscribe(),
            ));
        }
        tokio::spawn(idle_memory::release_after_bursts(Arc::clone(&counters)));
        tokio::spawn(disk_monitor.run());
        let unacked_max = context.settings.unacked_max;
        let unacked = UnackedMonitor::new(
            unacked_max,
            context.inboxes.clone(),
            Arc::clone(&context.shard_client),
        );
        if let Some(monitor) = unacked {
            tokio::spawn(monitor.run());
        }
        tokio::spawn(topic_watches.run(Arc::clone(&context.registry)));
        Ok(Broker {
            context,
            supervisor,
            stage,
            binary_address,
            web_address,
            shard_threads,
            journal,
            metadata,
            metadata_thread,
            _lock: lock,
        })
    }

    /// The bound address of the binary protocol listener.
    pub fn binary_address(&self) -> SocketAddr {
        self.binary_address
    }

    /// The bound address of the HTTP server.
    pub fn web_address(&self) -> SocketAddr {
        self.web_address
    }

    /// Waits for a fatal error and returns its reason. The caller must then exit immediately,
    /// without [`Broker::stop`].
    pub async fn failed(&self) -> String {
        self.supervisor.failed().await
    }

    /// Stops accepting connections, notifies clients and saves all state.
    pub async fn stop(self) -> ShutdownOutcome {
        let timeout = self.context.settings.shutdown_timeout;
        let started = Instant::now();
        self.stage.send_replace(BrokerStage::Draining);
        let drain_deadline = started + (timeout / 2).min(DRAIN_TIMEOUT);
        drain_connections(&self.context.registry, drain_deadline).await;
        self.stage.send_replace(BrokerStage::Stopped);
        for inbox in &self.context.inboxes {
            inbox.push([hulse_shard::ShardInput::Request(ShardRequest::Shutdown)]);
        }
        let Broker {
            shard_threads,
            journal,
            metadata,
            metadata_thread,
            supervisor,
            ..
        } = self;
        let saving = spawn_blocking(move || {
            // Join the shards first, because they still write to storage.
            for thread in shard_threads {
                let _ = thread.join();
            }
            journal.close();
            metadata.close();
            let _ = metadata_thread.join();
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

/// Advice for a bind error.
fn hint(reason: &io::Error, key: &str) -> String {
    match reason.kind() {
        io::ErrorKind::AddrInUse => {
            format!("is another broker running there? Choose another port with --set {key}=PORT")
        }
        io::ErrorKind::PermissionDenied => {
            format!("ports below 1024 are privileged; choose another with --set {key}=PORT")
        }
        // The address is invalid or not local.
        _ => "choose a local address with --set bindAddress=ADDRESS (0.0.0.0 for all)".to_owned(),
    }
}

async fn bind(host: &str, port: u16, key: &'static str) -> Result<TcpListener, StartError> {
    let failed = |reason| StartError::Listen {
        address: format!("{host}:{port}"),
        key,
        reason,
    };
    if host == "0.0.0.0" {
        // As in Pulsar, listen on all addresses, including IPv6 if available.
        if let Ok(listener) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            return Ok(listener);
        }
    }
    TcpListener::bind((host, port)).await.map_err(failed)
}

fn address_of(listener: &TcpListener) -> Result<SocketAddr, StartError> {
    listener.local_addr().map_err(StartError::Directory)
}

/// Set `must_exist` if an entry log exists: a missing metadata file then means data loss and must
/// not be recreated.
pub(crate) fn open_metadata(
    disk: &dyn hulse_io::Disk,
    must_exist: bool,
) -> Result<EmbeddedStore, StartError> {
    let settings = hulse_metadata_store::embedded::Settings {
        must_exist,
        cache_bytes: METADATA_CACHE_BYTES,
        ..hulse_metadata_store::embedded::Settings::default()
    };
    Ok(EmbeddedStore::open(disk, &settings)?)
}

fn open_bookie(
    disk: Arc<dyn hulse_io::Disk>,
    settings: &BrokerSettings,
) -> Result<Bookie, StartError> {
    let mut rng = OsRng::new().map_err(StartError::Rng)?;
    let mut store_id = [0; 16];
    for part in store_id.chunks_mut(8) {
        part.copy_from_slice(&rng.next_u64().to_le_bytes());
    }
    let mut log = LogSettings::new(LOG_DIRECTORY, store_id);
    log.segment_bytes = u32::try_from(settings.segment_bytes).unwrap_or(u32::MAX);
    log.open_files_max = open_segments_max();
    let bookie = Bookie::open(disk, log)?;
    let report = bookie.recovery_report();
    if report.tail_truncated {
        tracing::info!("truncated an unconfirmed write at the end of the entry log");
    }
    if report.damaged + report.damaged_headers > 0 {
        tracing::error!(
            "the entry log has {} corrupt regions and {} corrupt segment headers in synced data. \
             The affected entries are unreadable; all others are intact. Check the disk and \
             restore from a backup if available",
            report.damaged,
            report.damaged_headers
        );
    }
    Ok(bookie)
}

/// `scheme://host:port`, with brackets around an IPv6 address.
pub fn url(scheme: &str, host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("{scheme}://[{host}]:{port}")
    } else {
        format!("{scheme}://{host}:{port}")
    }
}
