//! Copies a bookie's ledgers back to it after its disk was replaced or restored. No spare bookie is needed.
//!
//! The bookie has lost entries and fences that it confirmed. Until a ledger is restored, it must
//! refuse the ledger's ordinary adds and never deny having an entry.

use std::sync::Arc;

use futures_util::future::join_all;
use hulse_bookkeeper_wire::Status;
use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_metadata_store::Expect;
use hulse_model::paths::ledgers::writable_bookies;
use tokio::time::Instant;

use crate::bookies::{self, State};
use crate::copy::Extent;
use crate::decommission::bookies_with;
use crate::ledger::StoredLedger;
use crate::repair::Repairer;
use crate::worker::BACKOFF_MAX;
use crate::{Changes, Counters, Error, Settings, Store, marks};

/// Allows a stopped bookie to start on an empty data directory.
pub async fn allow(store: &Store, id: &str) -> Result<(), Error> {
    if bookies_with(store, id).await?.state(id) != State::Down {
        return Err(Error::Failed(format!(
            "{id} is registered. Stop it, and wait until 'hulse cluster status' shows it as down"
        )));
    }
    record(store, id).await
}

/// Makes a bookie treat its ledgers as incomplete from its next start until it has restored them.
pub async fn record(store: &Store, id: &str) -> Result<(), Error> {
    marks::prepare(store).await?;
    let (path, started) = (bookies::rebuilding_path(store, id), marks::now_ms());
    let written = store.write(&path, started.to_string().into(), Expect::Anything);
    written.await?;
    Ok(())
}

/// Restores the ledgers of one bookie.
pub struct Rebuild {
    store: Store,
    settings: Settings,
    id: String,
    repairers: Vec<Repairer>,
    /// A bookie that returns, or an accepted restore, may let it go on.
    changes: Arc<Changes>,
}

impl Rebuild {
    /// Prepares the rebuild of the bookie `id`.
    pub async fn new(
        store: &Store,
        settings: &Settings,
        id: &str,
        counters: &Arc<Counters>,
    ) -> Result<Rebuild, Error> {
        Ok(Rebuild {
            store: store.clone(),
            settings: settings.clone(),
            id: id.to_owned(),
            changes: store
                .changes(&[writable_bookies(store.root()), restore_path(store.root())])?,
            repairers: Repairer::new(store, settings, Arc::clone(counters))
                .await?
                .split(),
        })
    }

    /// Retries until all `ledgers` are restored or deleted, reports each of them, and ends the
    /// rebuild in the metadata store.
    pub async fn run(mut self, mut ledgers: Vec<i64>, mut on_restored: impl FnMut(i64) + Send) {
        // The newest ledgers are the most likely to be open or read.
        ledgers.sort_unstable_by(|a, b| b.cmp(a));
        let path = bookies::rebuilding_path(&self.store, &self.id);
        let mut backoff = self.settings.retry_delay;
        loop {
            for group in std::mem::take(&mut ledgers).chunks(self.repairers.len()) {
                let mut restores = Vec::new();
                for (repairer, ledger) in self.repairers.iter_mut().zip(group) {
                    restores.push(restore(&self.store, repairer, &self.id, *ledger));
                }
                for (&ledger, result) in group.iter().zip(join_all(restores).await) {
                    match result {
                        Ok(()) => on_restored(ledger),
                        Err(error) => {
                            tracing::warn!("ledger {ledger} is not restored yet: {error}");
                            ledgers.push(ledger);
                        }
                    }
                }
            }
            if ledgers.is_empty() && self.store.delete(&path, Expect::Anything).await.is_ok() {
                return tracing::info!("the rebuild is complete");
            }
            let failed_at = Instant::now();
            self.changes.wait(backoff).await;
            // Only time that has passed counts, or a burst of changes would put the next try far off.
            backoff = BACKOFF_MAX.min(backoff + failed_at.elapsed());
        }
    }
}

/// Gives the bookie `own` its entries and the fence of one ledger.
async fn restore(store: &Store, repairer: &mut Repairer, own: &str, id: i64) -> Result<(), Error> {
    let ledger = loop {
        match StoredLedger::read(store, id).await? {
            None => return Ok(()),
            Some(stored) if stored.is_closed() => break stored.decode()?,
            // Its writer may count on the lost entries, or be stopped only by the lost fence.
            Some(_) => repairer.close(id).await?,
        }
    };
    let bookies = repairer.bookies().get().await?;
    let copier = &mut repairer.copier;
    let tolerated = Some(Status::UNKNOWN_LEDGER_STATE);
    let mut result = copier.fence(&bookies, own, &ledger, tolerated).await;
    for replica in ledger.replicas() {
        if let Some(last) = ledger.last_entry(replica.fragment)
            && ledger.bookie(replica) == own
        {
            let extent = Extent::closed(last);
            result = result.and(copier.fill(&bookies, &ledger, replica, extent, own).await);
        }
    }
    result.map_err(|error| Error::Failed(error.to_string()))
}
