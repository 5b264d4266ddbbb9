//! The bookies for tasks that run in every process, and so must not keep reading all of them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use hulse_bookkeeper_wire::recovery_keys::cookies_path;
use hulse_metadata_store::{SessionState, Watcher};
use hulse_model::paths::ledgers::{RACKS, writable_bookies};

use crate::bookies::{Bookies, DECOMMISSIONING, REBUILDING};
use crate::closer::lock;
use crate::{Error, Store};

/// [`Bookies`], of which only those are read again that the store has reported as changed.
pub struct KnownBookies {
    store: Store,
    /// Empty after a read that has failed or was cancelled.
    last: tokio::sync::Mutex<Option<Arc<Bookies>>>,
    stale: Arc<Stale>,
}

/// The ids to read again, or `None` for all.
#[derive(Default)]
struct Stale(Mutex<Option<BTreeSet<String>>>);

impl KnownBookies {
    /// Watches the bookies for the life of the store.
    pub fn watch(store: &Store) -> Result<KnownBookies, Error> {
        let stale = Arc::new(Stale::default());
        for prefix in [
            writable_bookies(store.root()),
            cookies_path(store.root()),
            store.recovery_path(DECOMMISSIONING),
            store.recovery_path(REBUILDING),
            store.pulsar_path(RACKS),
        ] {
            store.watch(&prefix, stale.clone())?;
        }
        Ok(KnownBookies {
            store: store.clone(),
            last: tokio::sync::Mutex::default(),
            stale,
        })
    }

    /// The bookies, with all changes that have been reported.
    pub async fn get(&self) -> Result<Arc<Bookies>, Error> {
        let mut last = self.last.lock().await;
        let stale = lock(&self.stale.0).replace(BTreeSet::new());
        let bookies = match last.take().zip(stale) {
            Some((bookies, ids)) if ids.is_empty() => bookies,
            Some((mut bookies, ids)) => {
                Arc::make_mut(&mut bookies)
                    .refresh(&self.store, &ids)
                    .await?;
                bookies
            }
            None => Arc::new(Bookies::read(&self.store).await?),
        };
        Ok(Arc::clone(last.insert(bookies)))
    }

    /// Has a bookie read again, whose change may not have been reported yet.
    pub(crate) fn doubt(&self, id: &str) {
        self.stale.add(id);
    }
}

impl Stale {
    fn add(&self, id: &str) {
        if let Some(ids) = &mut *lock(&self.0) {
            ids.insert(id.to_owned());
        }
    }
}

impl Watcher for Stale {
    fn on_change(&self, path: &str) {
        match path.rsplit_once('/') {
            Some((_, id)) if !path.ends_with(RACKS) => self.add(id),
            _ => *lock(&self.0) = None,
        }
    }

    fn on_session(&self, _: SessionState) {
        *lock(&self.0) = None;
    }
}
