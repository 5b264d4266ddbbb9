//! A bookie as a member of a cluster: the [`Server`] together with its cookie, its generation, its
//! registration, garbage collection, scrubbing, auto-recovery and the HTTP endpoints.

mod continuity;
mod cookie;
mod damage;
mod garbage_collector;
mod http;
mod registration;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hulse_auto_recovery::rebuild::{self, Rebuild};
use hulse_auto_recovery::{AutoRecovery, Counters, Error, Store, bookies, ledger};
use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_bookkeeper_wire::registration::Address;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::held_calls::Membership;
use crate::{DataDirectory, Server, Settings};
use continuity::Witness;
use cookie::Cookie;
use garbage_collector::GarbageCollector;
use registration::Registration;

/// How long a stopping bookie tries to delete its registration. After that it expires.
const DEREGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);

/// How long it tries to store its last generation. With the end of its session, a stop without a metadata
/// store stays below the ten seconds that Docker allows.
const LAST_GENERATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The configuration of a bookie.
#[derive(Clone)]
pub struct NodeSettings {
    /// The id by which ledgers name this bookie.
    pub id: String,
    /// Where clients reach it.
    pub address: Address,
    /// The settings of the storage and the protocol.
    pub server: Settings,
    /// `gcWaitTime`.
    pub gc_interval: Duration,
    /// `gcOverreplicatedLedgerWaitTime`. Zero keeps such ledgers.
    pub over_replicated_wait: Duration,
    /// `hulse.scrubIntervalSeconds`. Zero turns scrubbing off.
    pub scrub_interval: Duration,
    /// `hulse.scrubBytesPerSecond`. Not zero.
    pub scrub_bytes_per_second: u64,
    /// `autoRecoveryDaemonEnabled`.
    pub runs_auto_recovery: bool,
    /// The settings of auto-recovery, and of a rebuild.
    pub recovery: hulse_auto_recovery::Settings,
}

/// Why a bookie cannot go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its ledgers have moved and its cookie is deleted.
    Decommissioned,
    /// Its storage has failed, or the metadata store no longer knows its disk.
    Failed(String),
}

/// What the tasks report to the HTTP endpoints.
#[derive(Default)]
struct Status {
    is_registered: AtomicBool,
    expiring_certificates: AtomicU64,
    collected_ledgers: AtomicU64,
    gc_failures: AtomicU64,
    ledgers_to_rebuild: AtomicU64,
    scrubs: AtomicU64,
    scrubbed_bytes: AtomicU64,
    recovery: Arc<Counters>,
}

/// A running bookie.
pub struct Node {
    server: Server,
    registration: Arc<Registration>,
    witness: Arc<Witness>,
    /// The tasks that keep the registration and the generation.
    membership: JoinSet<Ending>,
    tasks: JoinSet<()>,
    auto_recovery: Option<AutoRecovery>,
}

impl Node {
    /// Checks the cookie and the generation, opens the data directory, registers the bookie and only
    /// then serves `listener`.
    ///
    /// # Errors
    /// The data directory is not this bookie's disk in this cluster, or it or the store has failed.
    pub async fn start(
        store: &Store,
        settings: NodeSettings,
        listener: TcpListener,
        http_listener: Option<TcpListener>,
    ) -> Result<Node, Error> {
        let directory = DataDirectory::lock(&settings.server).map_err(failed)?;
        Node::start_on(directory, store, settings, listener, http_listener).await
    }

    /// Like [`Node::start`], on this directory instead of that of the settings.
    ///
    /// # Errors
    /// As for [`Node::start`].
    pub async fn start_on(
        directory: DataDirectory,
        store: &Store,
        settings: NodeSettings,
        listener: TcpListener,
        http_listener: Option<TcpListener>,
    ) -> Result<Node, Error> {
        // A client fails over at once if it is refused, but would wait in the listener's backlog.
        let refuse = async { while listener.accept().await.is_ok() {} };
        let mut node = tokio::select! {
            biased;
            node = Node::join(directory, store, settings, http_listener) => node?,
            never = async { refuse.await; std::future::pending().await } => never,
        };
        node.server.serve(listener);
        Ok(node)
    }

    async fn join(
        mut directory: DataDirectory,
        store: &Store,
        settings: NodeSettings,
        http_listener: Option<TcpListener>,
    ) -> Result<Node, Error> {
        let id = settings.id.as_str();
        hulse_auto_recovery::check_layout(store).await?;
        let rebuilding_path = bookies::rebuilding_path(store, id);
        let is_rebuilding = store.get(&rebuilding_path).await?.is_some();
        let cookie = Cookie::establish(store, &directory, &settings.server, id, is_rebuilding);
        let cookie = Arc::new(cookie.await?);
        registration::wait_for_place(store, id, &settings.address).await?;
        let status = Arc::new(Status::default());
        let witness = Arc::new(Witness::load(store, id, &cookie, &directory, &status)?);
        if !is_rebuilding && witness.is_disk_outdated().await? {
            tracing::warn!(
                "the data directory is a copy or a backup, and may lack confirmed entries. They \
                 are copied back from the other bookies"
            );
            rebuild::record(store, id).await?;
        }
        let is_rebuilding = store.get(&rebuilding_path).await?.is_some();
        let mut incomplete = Vec::new();
        if is_rebuilding {
            incomplete.extend(
                ledger::naming(store, id)
                    .await?
                    .into_iter()
                    .map(|(id, _)| id),
            );
            tracing::info!("rebuilding {} ledgers from other bookies", incomplete.len());
            directory.set_limbo(incomplete.iter().copied().collect());
        }
        let identity = format!("{id} (process {})", uuid::Uuid::new_v4().simple());
        let membership = Membership {
            store: store.clone(),
            id: id.to_owned(),
            identity: identity.clone(),
            generations: witness.generations(),
        };
        let server_settings = settings.server.clone();
        let open = move || Server::open(directory, &server_settings, Some(membership));
        let server = blocking(open).await?.map_err(failed)?;

        let handle = server.handle();
        (status.ledgers_to_rebuild).store(incomplete.len() as u64, Ordering::Relaxed);
        let registration =
            Registration::new(store, &settings, &identity, &cookie, &handle, &status)?;
        let mut node = Node {
            server,
            registration: Arc::new(registration),
            witness: Arc::clone(&witness),
            membership: JoinSet::new(),
            tasks: JoinSet::new(),
            auto_recovery: None,
        };
        if let Some(listener) = http_listener {
            let serving = http::serve(listener, handle.clone(), Arc::clone(&status));
            node.tasks.spawn(serving);
        }
        let (recovery, counters) = (&settings.recovery, &status.recovery);
        let rebuild = match is_rebuilding {
            true => Some(Rebuild::new(store, recovery, id, counters).await?),
            false => None,
        };
        let [writable, read_only] = registration::paths(store, id);
        let changes = store.changes(&[restore_path(store.root()), writable, read_only])?;
        witness.begin(&handle).await?;
        node.registration.begin().await?;
        (node.membership).spawn(Arc::clone(&witness).keep(handle.clone(), changes));
        node.membership.spawn(Arc::clone(&node.registration).keep());
        if settings.runs_auto_recovery {
            node.auto_recovery = Some(AutoRecovery::start(store, recovery, id, counters).await?);
        }
        let collector = GarbageCollector::new(store, &settings, &witness, &handle, &status);
        node.tasks.spawn(collector.run());
        let lookup = &handle.context().lookup;
        (node.tasks).spawn(damage::report(store.clone(), id.to_owned(), lookup.clone()));
        let (interval, rate) = (settings.scrub_interval, settings.scrub_bytes_per_second);
        if !interval.is_zero() {
            let scrub = damage::scrub(lookup.clone(), interval, rate, Arc::clone(&status));
            node.tasks.spawn(scrub);
        }
        if let Some(rebuild) = rebuild {
            node.tasks.spawn(rebuild.run(incomplete, move |ledger| {
                handle.end_limbo(ledger);
                status.ledgers_to_rebuild.fetch_sub(1, Ordering::Relaxed);
            }));
        }
        Ok(node)
    }

    /// Waits until the bookie must be stopped.
    pub async fn ended(&mut self) -> Ending {
        tokio::select! {
            error = self.server.failed() => Ending::Failed(error),
            Some(ending) = self.membership.join_next() => {
                ending.unwrap_or_else(|error| Ending::Failed(error.to_string()))
            }
        }
    }

    /// Deregisters the bookie and closes its connections and files.
    pub async fn stop(mut self) {
        drop(self.auto_recovery.take());
        self.membership.shutdown().await;
        self.tasks.shutdown().await;
        let deregistration = self.registration.remove();
        let _ = tokio::time::timeout(DEREGISTRATION_TIMEOUT, deregistration).await;
        let handle = self.server.handle();
        let _directory = self.server.close().await;
        let _ = tokio::time::timeout(LAST_GENERATION_TIMEOUT, self.witness.end(&handle)).await;
    }
}

fn failed(error: crate::StartError) -> Error {
    Error::Failed(error.to_string())
}

/// Runs work that waits for the disk.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Error::Failed(error.to_string()))
}
