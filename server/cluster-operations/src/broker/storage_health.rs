//! What a broker knows about the state of the cluster's stores.

use super::MetadataSessions;
use hulse_auto_recovery::bookies::Bookies;
use hulse_auto_recovery::problems::{self, Problem};
use hulse_auto_recovery::{
    Changes, Error, KnownBookies, PlacementPolicy, Settings, Store, restore,
};
use hulse_broker::StorageHealth;
use serde_json::Value;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// How long the health check waits for the metadata store.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time between two readings of the restore key, and the time after a failed one.
const RESTORE_PERIODS: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(1)];

/// The health check of the stores.
pub struct Health {
    /// BookKeeper's store and Pulsar's.
    pub stores: [Store; 2],
    /// The bookies, for the checks that are not thorough.
    pub bookies: KnownBookies,
    /// How to reach the bookies.
    pub settings: Settings,
    /// What this broker needs for a new ledger.
    pub policy: PlacementPolicy,
}

impl Health {
    async fn read(&self, is_thorough: bool) -> Result<Vec<Problem>, Error> {
        let [store, pulsar] = &self.stores;
        let bookies = match is_thorough {
            true => Arc::new(Bookies::read(store).await?),
            false => self.bookies.get().await?,
        };
        let mut found = problems::blocking([store, pulsar], &bookies, &[self.policy]).await?;
        if found.is_empty() {
            found.extend(
                problems::of_connections(store, &self.settings, &bookies, &self.policy).await?,
            );
        }
        if is_thorough {
            found.extend(problems::others(store, &self.settings, &bookies).await?);
        }
        Ok(found)
    }
}

impl StorageHealth for Health {
    fn problems(&self, is_thorough: bool) -> Pin<Box<dyn Future<Output = Vec<Value>> + Send + '_>> {
        Box::pin(async move {
            let found = match tokio::time::timeout(CHECK_TIMEOUT, self.read(is_thorough)).await {
                Ok(Ok(found)) => found,
                Ok(Err(error)) => vec![Problem::unwritable_store(error.to_string())],
                Err(_) => {
                    let text =
                        format!("the metadata store has not answered within {CHECK_TIMEOUT:?}");
                    vec![Problem::unwritable_store(text)]
                }
            };
            found.iter().map(Problem::to_json).collect()
        })
    }
}

/// Gives up all bundles and caches when the cluster is suspended after a restore, because they are
/// newer than the store, and again when it resumes, because ledger lists have changed.
pub async fn follow_restores(
    stores: Arc<impl MetadataSessions>,
    (store, changes): (Store, Arc<Changes>),
    mut was_pending: bool,
) {
    loop {
        let evidence = restore::evidence(&store).await;
        if let Ok(evidence) = &evidence
            && std::mem::replace(&mut was_pending, evidence.is_some()) != was_pending
        {
            match evidence {
                Some(evidence) => tracing::error!("the cluster is suspended: {evidence}"),
                None => tracing::info!("the restore is accepted: the cluster resumes"),
            }
            stores.restart_session();
        }
        changes
            .wait(RESTORE_PERIODS[usize::from(evidence.is_err())])
            .await;
    }
}
