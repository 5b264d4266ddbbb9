//! A bookie as a member of a cluster: the [`Server`] together with its cookie, its registration,
//! garbage collection, auto-recovery and the HTTP endpoints.

mod cookie;
mod garbage_collector;
mod http;
mod registration;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hulse_auto_recovery::rebuild::Rebuild;
use hulse_auto_recovery::{AutoRecovery, Counters, Error, Store, bookies, ledger};
use hulse_bookkeeper_wire::registration::Address;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::{DataDirectory, Server, Settings};
use cookie::Cookie;
use garbage_collector::GarbageCollector;
use registration::Registration;

/// How long a stopping bookie tries to delete its registration. After that it expires.
const DEREGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);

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
    collected_ledgers: AtomicU64,
    gc_failures: AtomicU64,
    ledgers_to_rebuild: AtomicU64,
    recovery: Arc<Counters>,
}

/// A running bookie.
pub struct Node {
    server: Server,
    registration: Arc<Registration>,
    /// The task that keeps the registration.
    membership: JoinSet<Ending>,
    tasks: JoinSet<()>,
    auto_recovery: Option<AutoRecovery>,
}

impl Node {
    /// Checks the cookie, opens the data directory, serves `listener` and registers the bookie.
    ///
    /// # Errors
    /// The data directory is not this bookie's disk in this cluster, or it or the store has failed.
    pub async fn start(
        store: &Store,
        settings: NodeSettings,
        listener: TcpListener,
        http_listener: Option<TcpListener>,
    ) -> Result<Node, Error> {
        let failed = |error: crate::StartError| Error::Failed(error.to_string());
        let id = settings.id.as_str();
        let mut directory = DataDirectory::lock(&settings.server).map_err(failed)?;
        hulse_auto_recovery::check_layout(store).await?;
        let is_rebuilding = (store.get(&bookies::rebuilding_path(store, id)).await?).is_some();
        let cookie = Cookie::establish(store, &directory, &settings.server, id, is_rebuilding);
        let cookie = Arc::new(cookie.await?);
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
        let (server_settings, metadata) = (settings.server.clone(), Some(store.clone()));
        let start = move || Server::start_with(directory, &server_settings, listener, metadata);
        let server = tokio::task::spawn_blocking(start).await;
        let server = server.map_err(|error| Error::Failed(error.to_string()))?;
        let server = server.map_err(failed)?;

        let (handle, status) = (server.handle(), Arc::new(Status::default()));
        (status.ledgers_to_rebuild).store(incomplete.len() as u64, Ordering::Relaxed);
        let registration = Registration::new(store, &settings, &cookie, &handle, &status)?;
        let mut node = Node {
            server,
            registration: Arc::new(registration),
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
        node.registration.take_over().await?;
        node.membership.spawn(Arc::clone(&node.registration).keep());
        if settings.runs_auto_recovery {
            node.auto_recovery = Some(AutoRecovery::start(store, recovery, id, counters).await?);
        }
        let collector = GarbageCollector::new(store, &settings, cookie, &handle, &status);
        node.tasks.spawn(collector.run());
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
        self.server.shutdown().await;
    }
}
