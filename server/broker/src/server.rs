//! From settings to an open door, and back.

use crate::budget::open_segments_max;
use crate::connection::BrokerStage;
use crate::context::{self, BrokerContext};
use crate::counters::Counters;
use crate::disk_monitor::{self, DiskMonitor};
use crate::http::{self, HttpApi};
use crate::memory_manager::MemoryManager;
use crate::policy_notifier::PolicyNotifier;
use crate::registry::SessionRegistry;
use crate::resources_client::ResourcesClient;
use crate::supervisor::Supervisor;
use crate::threads::journal::{Journal, JournalSettings};
use crate::threads::metadata::{self, MetadataQueue};
use crate::threads::shard_inbox::ShardInbox;
use crate::threads::shard_thread::{self, ShardContext};
use crate::topic_admin_client::TopicAdminClient;
use crate::topic_watch::TopicWatchManager;
use crate::unacked_monitor::UnackedMonitor;
use crate::{
    BrokerSettings, addresses, components, idle_memory, initial_metadata, listener, startup_checks,
};
use hulse_bookie::Bookie;
use hulse_disk_log::LogSettings;
use hulse_io::Rng;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_os_io::{DirectoryLock, OsClock, OsDice, OsDisk};
use hulse_reserve::{Claim, Reserve};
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
use tokio::time::{Instant, timeout, timeout_at};

/// Memory for pages of the metadata store, bytes.
pub(crate) const METADATA_CACHE_BYTES: usize = 4 * 1024 * 1024;

/// Where the log lies in the data directory.
const LOG_DIRECTORY: &str = "log";

/// How long a start waits for deletions that were interrupted, at most.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long connections may take to part with their topics, at most half of the time for a stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a broker does not start. Nothing was changed, except that a fresh data directory may have been made.
#[derive(Debug, Error)]
pub enum StartError {
    /// The data directory cannot be used, or somebody uses it.
    #[error("{0}")]
    Directory(io::Error),
    /// A port is taken, or not ours to take.
    #[error("cannot listen on {address} ({key}): {reason}; {}", hint(reason, key))]
    Listen {
        /// Host and port.
        address: String,
        /// The key that sets the port.
        key: &'static str,
        /// What the system said.
        reason: io::Error,
    },
    /// The directory is somebody else's.
    #[error(
        "{directory} holds {holds} and nothing of a broker; choose an empty or new directory with --data-dir"
    )]
    ForeignDirectory {
        /// The directory.
        directory: String,
        /// Something that is in it.
        holds: String,
    },
    /// The metadata store cannot be opened.
    #[error("{0}")]
    MetadataStore(#[from] hulse_metadata_store::embedded::OpenError),
    /// The metadata knows topics, but what they hold is gone.
    #[error(
        "the metadata knows topics, but their log is gone: there is none in {0}; restore it from a copy, or choose another directory"
    )]
    LogMissing(String),
    /// The metadata store cannot be written.
    #[error("cannot prepare the metadata store: {0}")]
    Metadata(#[from] hulse_metadata_store::MetadataError),
    /// The log cannot be opened.
    #[error("cannot open the log: {0}")]
    Log(#[from] hulse_disk_log::LogError),
    /// The system gives us no random numbers.
    #[error("the system has no randomness to give: {0}")]
    Rng(io::Error),
    /// The system has no more threads for us.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// A broker that serves.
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
    #[cfg(test)]
    pub(crate) api: Arc<HttpApi>,
}

/// How a stop went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShutdownOutcome {
    /// Clients were told, everything is saved.
    Clean,
    /// Time ran out before everything was saved. What was confirmed is safe; some messages may come again.
    TimedOut,
    /// Something went wrong that the process must not survive. What was confirmed is safe; some messages may come again.
    Failed(String),
}

impl Broker {
    /// Opens what is kept, starts the threads, opens the doors.
    pub async fn start(settings: BrokerSettings) -> Result<Broker, StartError> {
        startup_checks::check_data_directory(&settings.data_directory)?;
        let mut disk = OsDisk::new(&settings.data_directory).map_err(StartError::Directory)?;
        if settings.disk_bytes_max > 0 {
            disk = disk.with_room_for(settings.disk_bytes_max);
        }
        let lock = DirectoryLock::take(&settings.data_directory).map_err(StartError::Directory)?;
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
        let mut store = open_metadata(&reserve.disk(Claim::Everything), has_log)?;
        let now = context::read_clock(&clock).wall;
        startup_checks::check_log_exists(&mut store, now, has_log, LOG_DIRECTORY)?;
        let urls = initial_metadata::ClusterUrls {
            web: web_url.clone(),
            binary: advertised.main.url.clone().unwrap_or_default(),
        };
        initial_metadata::initialize(&mut store, now, &settings.cluster, &urls)?;
        let instance = store.owner();
        let log_disk = reserve.disk(Claim::AllButTheLast);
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
        let api = Arc::new(HttpApi {
            broker: Arc::clone(&context),
            shard_client: Arc::clone(&context.shard_client),
            topic_admin: TopicAdminClient::start(Arc::clone(&context)),
            topic_locks: http::TopicLocks::default(),
            journal: journal.handle(),
            web_url,
            web_url_tls,
            metrics: http::MetricsManager::default(),
            large_bodies: HttpApi::new_body_limiter(),
            message_limiter: HttpApi::new_message_limiter(),
        });
        let recovery = Arc::clone(&api);
        let recovery = tokio::spawn(async move { recovery.resume_interrupted_operations().await });
        // Clients that come back might make anew what is being deleted. What takes longer goes on beside them.
        drop(timeout(RECOVERY_TIMEOUT, recovery).await);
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
        tokio::spawn(http::serve(Arc::clone(&api), web, stage.subscribe()));
        Ok(Broker {
            #[cfg(test)]
            api,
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

    /// Where the binary protocol is served.
    pub fn binary_address(&self) -> SocketAddr {
        self.binary_address
    }

    /// Where the pages are served.
    pub fn web_address(&self) -> SocketAddr {
        self.web_address
    }

    /// Waits for a failure that the process must not survive, and says what it was. Whoever hears it ends the process
    /// at once, without [`Broker::stop`].
    pub async fn failed(&self) -> String {
        self.supervisor.failed().await
    }

    /// Lets nobody in, tells clients, saves everything.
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
            // Desks first: they still have things to say to the disks.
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

/// Waits until nobody is connected any more, or the deadline passes.
async fn drain_connections(registry: &SessionRegistry, deadline: Instant) {
    if timeout_at(deadline, registry.wait_until_empty())
        .await
        .is_err()
    {
        tracing::warn!(
            "{} connections did not leave in time and are dropped",
            registry.connections()
        );
    }
}

/// What to do about an address that cannot be had.
fn hint(reason: &io::Error, key: &str) -> String {
    match reason.kind() {
        io::ErrorKind::AddrInUse => {
            format!("is another broker running there? Choose another with --set {key}=PORT")
        }
        io::ErrorKind::PermissionDenied => format!(
            "ports below 1024 are the system's; choose another with --set {key}=PORT"
        ),
        // Not of this machine, or no address at all.
        _ => "--set bindAddress=ADDRESS says which of this machine's addresses to listen on (0.0.0.0: all)"
            .to_owned(),
    }
}

async fn bind(host: &str, port: u16, key: &'static str) -> Result<TcpListener, StartError> {
    let failed = |reason| StartError::Listen {
        address: format!("{host}:{port}"),
        key,
        reason,
    };
    if host == "0.0.0.0" {
        // As Pulsar does: all addresses of this machine, those of IPv6 too where there are any.
        if let Ok(listener) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            return Ok(listener);
        }
    }
    TcpListener::bind((host, port)).await.map_err(failed)
}

fn address_of(listener: &TcpListener) -> Result<SocketAddr, StartError> {
    listener.local_addr().map_err(StartError::Directory)
}

/// Where there is a log already, a missing metadata file is a loss, and no new one is made in its place.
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
    let mut rng = OsDice::new().map_err(StartError::Rng)?;
    let mut store_id = [0; 16];
    for part in store_id.chunks_mut(8) {
        part.copy_from_slice(&rng.next_u64().to_le_bytes());
    }
    let mut log = LogSettings::new(LOG_DIRECTORY, store_id);
    log.segment_bytes = u32::try_from(settings.segment_bytes).unwrap_or(u32::MAX);
    log.open_files_max = open_segments_max();
    let bookie = Bookie::open(disk, log)?;
    let report = bookie.report();
    if report.tail_cut {
        tracing::info!("the log ended in an unconfirmed write, which was cut off");
    }
    if report.damaged + report.damaged_headers > 0 {
        tracing::error!(
            "the disk has lost {} places of the log and {} segment headers that it had promised to keep; the entries \
             there cannot be read, all others can. Check the disk, and restore from a copy if you have one",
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
