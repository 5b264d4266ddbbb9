//! Starts and stops the data path, and accepts connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hulse_bookie::node::Lookup;
use hulse_journal::supervisor::Supervisor;
use hulse_journal::{Journal, JournalHandle, JournalSettings, inline_poll};
use hulse_reserve::{Reserve, ReserveAccess};
use hulse_util::tls::Acceptor;
use tokio::net::TcpListener;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep, timeout};

use crate::connection::{Stage, serve};
use crate::directory::{DataDirectory, RESERVE_FILE, open_files_max, open_node};
use crate::disk_monitor::{DiskMonitor, DiskSpace, reserve_sizes};
use crate::held_calls::{LedgerChecks, Membership};
use crate::long_polls::LongPolls;
use crate::metrics::{self, Metrics, write_sample};
use crate::mode::{Mode, ReadOnlyReason};
use crate::settings::{Settings, StartError};
use crate::store::{Inbox, NodeStore, Request};

/// Delay after `accept` fails, typically for lack of file descriptors or memory.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a shutdown waits for clients to take their last responses.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Ledgers deleted between two commits.
const DELETIONS_PER_STEP: usize = 100;

/// A running bookie's data path.
pub struct Server {
    handle: Handle,
    journal: Journal<NodeStore>,
    supervisor: Supervisor,
    stage: watch::Sender<Stage>,
    /// The listener and the periodic tasks.
    tasks: JoinSet<()>,
    directory: DataDirectory,
}

/// Controls a [`Server`]. Cheap to clone.
#[derive(Clone)]
pub struct Handle(Arc<Context>);

/// What the connections share.
pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) acceptor: Option<Acceptor>,
    pub(crate) journal: JournalHandle<NodeStore>,
    pub(crate) lookup: Lookup,
    pub(crate) long_polls: Arc<LongPolls>,
    /// `None` outside a cluster.
    pub(crate) checks: Option<Arc<LedgerChecks>>,
    /// Wakes the witness: after each change of the disk, and if the store seems older than the disk.
    pub(crate) changed: Arc<Notify>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) disk_monitor: Arc<DiskMonitor>,
    pub(crate) connections: AtomicUsize,
    pub(crate) mode: Arc<Mode>,
}

impl Server {
    /// Recovers the log, which blocks, and then serves `listener` on the current runtime. Without
    /// a metadata store, this server accepts adds for any ledger that it has not fenced.
    ///
    /// # Errors
    /// The settings are invalid, or the log cannot be opened.
    pub fn start(
        directory: DataDirectory,
        settings: &Settings,
        listener: TcpListener,
    ) -> Result<Server, StartError> {
        let mut server = Server::open(directory, settings, None)?;
        server.serve(listener);
        Ok(server)
    }

    /// Recovers the log. With `membership`, requests are checked against their ledgers' metadata.
    pub(crate) fn open(
        mut directory: DataDirectory,
        settings: &Settings,
        membership: Option<Membership>,
    ) -> Result<Server, StartError> {
        settings.check()?;
        let acceptor = settings.tls.as_ref().map(Acceptor::new).transpose()?;
        let sizes = reserve_sizes(settings.segment_bytes.into());
        let reserve = Reserve::open(directory.disk(), RESERVE_FILE, sizes);
        let reserve = reserve.map_err(StartError::Directory)?;
        let mut node = open_node(Arc::new(reserve.disk(ReserveAccess::Full)), settings)?;
        let lookup = node.lookup();
        lookup.set_limbo(std::mem::take(&mut directory.limbo));
        let mode = Arc::new(Mode::default());
        let damaged = lookup
            .may_be_incomplete()
            .then_some(ReadOnlyReason::Damaged);
        let configured = settings.is_read_only.then_some(ReadOnlyReason::Configured);
        mode.change(|restrictions| restrictions.permanent = damaged.or(configured));
        let (disk, spares) = (Arc::clone(&directory.disk), node.bookie().spares());
        let disk_monitor = DiskMonitor::new(disk, reserve, spares, settings, Arc::clone(&mode));
        let disk_monitor = Arc::new(disk_monitor);
        disk_monitor.check();

        let (long_polls, metrics) = (Arc::default(), Arc::new(Metrics::default()));
        let changed = Arc::new(Notify::new());
        let store = NodeStore {
            node,
            changed: Arc::clone(&changed),
            mode: Arc::clone(&mode),
            long_polls: Arc::clone(&long_polls),
            metrics: Arc::clone(&metrics),
        };
        let supervisor = Supervisor::default();
        let (syncs, monitor) = (Arc::clone(&metrics), Arc::clone(&disk_monitor));
        let journal = Journal::start(
            &supervisor,
            store,
            JournalSettings {
                reader_threads: settings.reader_threads,
                compaction_bytes_per_second: settings.compaction_bytes_per_second,
                group_wait: settings.journal_group_wait,
                is_urgent: disk_monitor.is_full(),
            },
            move |elapsed| syncs.syncs.record(elapsed, std::iter::once((0, true))),
            move || monitor.check(),
        )
        .map_err(StartError::Thread)?;

        let context = Arc::new(Context {
            settings: settings.clone(),
            acceptor,
            journal: journal.handle(),
            checks: membership.map(|it| Arc::new(LedgerChecks::new(it, lookup.clone()))),
            changed,
            lookup,
            long_polls,
            metrics,
            disk_monitor,
            connections: AtomicUsize::new(0),
            mode,
        });
        let stage = watch::Sender::new(Stage::Serving);
        let mut tasks = JoinSet::new();
        tasks.spawn(check_disk(Arc::clone(&context)));
        tasks.spawn(watch_journal(Handle(Arc::clone(&context))));
        tasks.spawn(end_periods(Arc::clone(&context.metrics)));
        Ok(Server {
            handle: Handle(context),
            journal,
            supervisor,
            stage,
            tasks,
            directory,
        })
    }

    pub(crate) fn serve(&mut self, listener: TcpListener) {
        let context = Arc::clone(&self.handle.0);
        (self.tasks).spawn(listen(listener, context, self.stage.subscribe()));
    }

    /// A handle for the bookie's other parts.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Waits for a fatal error and returns its reason. The process must then exit.
    pub async fn failed(&self) -> String {
        self.supervisor.failed().await
    }

    /// Answers the requests already read, closes the log and unlocks the directory.
    pub async fn shutdown(self) {
        drop(self.close().await);
    }

    /// Like [`Server::shutdown`], but the directory stays locked.
    pub(crate) async fn close(mut self) -> DataDirectory {
        self.tasks.shutdown().await;
        self.stage.send_replace(Stage::Draining);
        // Clients that have not read their responses by then lose them.
        let _ = timeout(DRAIN_TIMEOUT, self.stage.closed()).await;
        self.stage.send_replace(Stage::Closed);
        let journal = self.journal;
        // A thread that panicked has already notified the supervisor.
        let _ = tokio::task::spawn_blocking(move || journal.close()).await;
        self.directory
    }
}

impl Handle {
    pub(crate) fn context(&self) -> &Context {
        &self.0
    }

    /// All ledgers that have an entry, a key or a fence here, sorted.
    #[must_use]
    pub fn ledgers(&self) -> Vec<i64> {
        self.0.lookup.ledgers()
    }

    /// Deletes ledgers. Parts of them may reappear after a restart, and must be deleted again.
    pub async fn delete_ledgers(&self, ledgers: Vec<i64>) {
        for ledgers in ledgers.chunks(DELETIONS_PER_STEP) {
            if let Some(checks) = &self.0.checks {
                ledgers.iter().for_each(|it| checks.gate().forget(*it));
            }
            let (inbox, mut replies) = Inbox::new();
            let request = Request::Delete(ledgers.to_vec());
            self.0.journal.send(vec![request], inbox);
            replies.recv().await;
        }
    }

    /// Ends a ledger's limbo; see [`DataDirectory::set_limbo`]. Fence the ledger here first, unless
    /// it was deleted.
    pub fn end_limbo(&self, ledger: i64) {
        self.0.lookup.end_limbo(ledger);
    }

    /// Why the bookie is read-only, or `None` while it is writable.
    #[must_use]
    pub fn read_only(&self) -> watch::Receiver<Option<ReadOnlyReason>> {
        self.0.mode.subscribe()
    }

    /// Sets or clears [`ReadOnlyReason::Requested`]. This is not stored.
    pub fn set_read_only(&self, is_read_only: bool) {
        let mode = &self.0.mode;
        mode.change(|restrictions| restrictions.is_requested = is_read_only);
    }

    /// The disk's space at the last check.
    #[must_use]
    pub fn disk_space(&self) -> DiskSpace {
        self.0.disk_monitor.space()
    }

    /// Returns true after the journal thread's next commit, or false if that thread has stopped.
    pub async fn ping(&self) -> bool {
        let (sender, receiver) = oneshot::channel();
        self.0.journal.ping(Box::new(move || _ = sender.send(())));
        receiver.await.is_ok()
    }

    /// The metrics in Prometheus's text format.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        let Context { lookup, .. } = &*self.0;
        let mut text = String::new();
        self.0.metrics.write(&mut text);
        let is_writable = self.read_only().borrow().is_none();
        let is_stalled = *self.read_only().borrow() == Some(ReadOnlyReason::DiskStalled);
        let is_full = self.0.disk_monitor.is_full().load(Ordering::Relaxed);
        let (space, connections) = (self.disk_space(), &self.0.connections);
        for (series, value) in [
            ("bookie_SERVER_STATUS", u64::from(is_writable)),
            ("bookie_ledgers_count", lookup.ledger_count() as u64),
            ("bookie_ledger_writable_dirs", u64::from(!is_full)),
            ("bookie_ledger_num_dirs", 1),
            (
                "bookie_journal_JOURNAL_MEMORY_USED{journalIndex=\"0\"}",
                self.0.journal.backlog_bytes(),
            ),
            ("hulse_bookie_disk_total_bytes", space.total_bytes),
            ("hulse_bookie_disk_free_bytes", space.free_bytes),
            (
                "hulse_bookie_connections",
                connections.load(Ordering::Relaxed) as u64,
            ),
            ("hulse_bookie_disk_stalled", is_stalled.into()),
            ("hulse_bookie_damaged", lookup.may_be_incomplete().into()),
        ] {
            write_sample(&mut text, "gauge", series, value);
        }
        let name = "hulse_bookie_read_errors_total";
        write_sample(&mut text, "counter", name, lookup.read_errors());
        text
    }
}

async fn listen(listener: TcpListener, context: Arc<Context>, stage: watch::Receiver<Stage>) {
    let connections_max = context.settings.connections_max.min(open_files_max() / 2);
    let mut refusals = 0_u64;
    for number in 0..=u64::MAX {
        let reason = match listener.accept().await {
            Ok((socket, peer)) if context.connections.load(Ordering::Relaxed) < connections_max => {
                context.connections.fetch_add(1, Ordering::Relaxed);
                let (context, stage) = (Arc::clone(&context), stage.clone());
                inline_poll::spawn(serve(socket, peer, number, context, stage));
                continue;
            }
            Ok(_) => format!("the limit of {connections_max} connections is reached"),
            Err(error) => {
                sleep(ACCEPT_RETRY_DELAY).await;
                error.to_string()
            }
        };
        refusals += 1;
        // Clients retry, so only some are logged.
        if refusals.is_power_of_two() {
            tracing::warn!(refusals, "cannot accept a connection: {reason}");
        }
    }
}

/// Other programs also use the disk.
async fn check_disk(context: Arc<Context>) {
    loop {
        sleep(context.settings.disk_check_interval).await;
        let monitor = Arc::clone(&context.disk_monitor);
        // A failure does not stop later checks.
        let _ = tokio::task::spawn_blocking(move || monitor.check()).await;
    }
}

/// A disk that hangs fails no call, and the bookie goes on answering reads and keeping its session.
async fn watch_journal(handle: Handle) {
    let Context { settings, mode, .. } = &*handle.0;
    loop {
        sleep(settings.stall_timeout / 4).await;
        let mut ping = std::pin::pin!(handle.ping());
        if tokio::time::timeout(settings.stall_timeout, &mut ping)
            .await
            .is_err()
        {
            mode.change(|restrictions| restrictions.is_disk_stalled = true);
            ping.await;
            mode.change(|restrictions| restrictions.is_disk_stalled = false);
        }
    }
}

async fn end_periods(metrics: Arc<Metrics>) {
    let mut ticks = interval_at(Instant::now() + metrics::PERIOD, metrics::PERIOD);
    loop {
        ticks.tick().await;
        metrics.end_period();
    }
}
