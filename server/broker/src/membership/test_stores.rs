//! In-memory stores that several brokers share. They reply at once.

use super::{BookieList, ClusterStores, StorageHealth};
use hulse_ledger_store::memory::MemoryLedgerStore;
use hulse_ledger_store::{LedgerClient, LedgerRequest, LedgerStore, ReplySink, Wakeup};
use hulse_metadata_store::{SharedStore, Tree};
use hulse_sim_io::SimRng;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
pub struct SharedStores {
    keys: SharedStore,
    ledgers: Arc<Mutex<MemoryLedgerStore>>,
}

struct LedgerConnection(SharedStores, Arc<dyn ReplySink>);

impl SharedStores {
    /// The stores of one broker, with a new session.
    pub fn open(&self) -> ClusterStores {
        let (metadata, session) = self.keys.connect();
        let keys = self.keys.clone();
        ClusterStores {
            bookies: BookieList::new(metadata.clone(), "/ledgers"),
            health: Arc::new(self.clone()),
            metadata,
            ledgers: Arc::new(self.clone()),
            close: Box::new(move || keys.expire(session)),
        }
    }

    pub fn paths(&self) -> Vec<String> {
        self.with_keys(|tree| tree.iter().map(|(path, ..)| path.to_owned()).collect())
    }

    /// Reads or changes the keys without telling any watcher.
    pub fn with_keys<T>(&self, access: impl FnOnce(&mut Tree) -> T) -> T {
        self.keys.with_keys(access)
    }
}

impl LedgerStore for SharedStores {
    fn connect(&self, sink: Arc<dyn ReplySink>) -> Box<dyn LedgerClient> {
        Box::new(LedgerConnection(self.clone(), sink))
    }

    fn ping(&self, on_alive: Box<dyn FnOnce() + Send>) {
        on_alive();
    }
}

impl LedgerClient for LedgerConnection {
    fn submit(&self, requests: Vec<LedgerRequest>) {
        let mut ledgers = self.0.ledgers.lock().unwrap();
        ledgers.submit(requests);
        self.1.push(ledgers.step(&mut SimRng::new(1)));
        self.1.wake(Wakeup::Signal);
    }

    fn is_saturated(&self) -> bool {
        false
    }
}

impl StorageHealth for SharedStores {
    fn problems(&self, _: bool) -> Pin<Box<dyn Future<Output = Vec<serde_json::Value>> + Send>> {
        Box::pin(async { Vec::new() })
    }
}
