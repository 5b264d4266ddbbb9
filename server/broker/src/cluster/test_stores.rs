//! In-memory stores that several brokers share. They reply at once.

use super::{BookieList, ClusterStores, StorageHealth};
use hulse_ledger_store::memory::MemoryLedgerStore;
use hulse_ledger_store::{LedgerClient, LedgerRequest, LedgerStore, ReplySink, Wakeup};
use hulse_metadata_store::{
    MetadataError, MetadataReply, MetadataRequest, MetadataStore, OnReplies, Tree, Watcher,
    WatcherList,
};
use hulse_model::WallTime;
use hulse_sim_io::SimRng;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
pub struct SharedStores(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    tree: Tree,
    watchers: WatcherList,
    ledgers: MemoryLedgerStore,
    last_session: u64,
}

struct MetadataSession(SharedStores, u64);

struct LedgerConnection(SharedStores, Arc<dyn ReplySink>);

impl SharedStores {
    /// The stores of one broker, with a new session.
    pub fn open(&self) -> ClusterStores {
        let mut state = self.0.lock().unwrap();
        state.last_session += 1;
        let (session, stores) = (state.last_session, self.clone());
        let metadata = Arc::new(MetadataSession(self.clone(), session));
        ClusterStores {
            bookies: BookieList::new(metadata.clone(), "/ledgers"),
            health: Arc::new(self.clone()),
            metadata,
            ledgers: Arc::new(self.clone()),
            close: Box::new(move || stores.end_session(session)),
        }
    }

    pub fn paths(&self) -> Vec<String> {
        self.with_keys(|tree| tree.iter().map(|(path, ..)| path.to_owned()).collect())
    }

    /// Reads or changes the keys without telling any watcher.
    pub fn with_keys<T>(&self, access: impl FnOnce(&mut Tree) -> T) -> T {
        access(&mut self.0.lock().unwrap().tree)
    }

    fn end_session(&self, session: u64) {
        let mut state = self.0.lock().unwrap();
        for path in state.tree.end_session(session) {
            state.watchers.notify(&MetadataReply::Changed { path });
        }
    }
}

impl MetadataStore for MetadataSession {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        let mut replies = Vec::new();
        for request in requests {
            let mut state = self.0.0.lock().unwrap();
            let (reply, changed) = state.tree.apply(&request, self.1, WallTime(0));
            if let Some(path) = changed {
                state.watchers.notify(&MetadataReply::Changed { path });
            }
            replies.push(reply);
        }
        on_replies(replies);
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.0.0.lock().unwrap().watchers.add(prefix, watcher)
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
        let mut state = self.0.0.lock().unwrap();
        state.ledgers.submit(requests);
        self.1.push(state.ledgers.step(&mut SimRng::new(1)));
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
