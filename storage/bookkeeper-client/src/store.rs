//! The `LedgerStore` and its clients.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};

use hulse_ledger_store::{LedgerClient, LedgerRequest, LedgerStore, ReplicationStats, ReplySink};
use hulse_metadata_store::{MetadataClient, MetadataReply, MetadataStore, SessionState, Watcher};
use hulse_model::paths::ledgers;
use hulse_quorum::Settings;
use hulse_util::tls::{ClientSettings, Connector};
use tokio::runtime::Handle;

use crate::driver::{Driver, Shared, cost_of_appends};
use crate::inbox::{Message, Ping, lock};
use crate::system::Clock;

/// The ledger managers whose keys are those of [`ledgers::ledger_path`].
const LEDGER_MANAGERS: [&str; 2] = [
    "org.apache.bookkeeper.meta.HierarchicalLedgerManagerFactory",
    "org.apache.pulsar.metadata.bookkeeper.PulsarLedgerManagerFactory",
];

/// Why the client cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot start the BookKeeper client: {0}")]
pub struct StartError(String);

/// Creates a store that runs on the current tokio runtime. It needs no bookie yet. Each of its
/// clients stops when dropped.
///
/// # Errors
/// The settings are invalid, the metadata store fails, or the ledgers have an unsupported layout.
pub async fn start(
    metadata: Arc<dyn MetadataStore>,
    settings: Settings,
) -> Result<Arc<dyn LedgerStore>, StartError> {
    start_with_tls(metadata, settings, None).await
}

/// Like [`start`]. With `tls`, only bookies that accept TLS are used.
///
/// # Errors
/// As for [`start`], or a certificate is unusable.
pub async fn start_with_tls(
    metadata: Arc<dyn MetadataStore>,
    settings: Settings,
    tls: Option<&ClientSettings>,
) -> Result<Arc<dyn LedgerStore>, StartError> {
    let tls = tls.map(Connector::new).transpose();
    let tls = tls.map_err(|error| StartError(error.to_string()))?;
    settings.check().map_err(StartError)?;
    check_layout(
        &MetadataClient::new(Arc::clone(&metadata)),
        &settings.ledgers_root,
    )
    .await
    .map_err(StartError)?;
    let drivers = Arc::new(Drivers::default());
    for prefix in settings.watched_prefixes() {
        let watched = metadata.watch(&prefix, Arc::<Drivers>::clone(&drivers));
        watched.map_err(|error| StartError(error.to_string()))?;
    }
    Ok(Arc::new(Store {
        metadata,
        settings,
        tls,
        runtime: Handle::current(),
        clock: Clock::new(),
        drivers,
    }))
}

/// Checks the layout of the ledgers below `root`. A missing layout is accepted: Pulsar's metadata
/// driver always uses the hierarchical one.
///
/// # Errors
/// The layout is another one, or the metadata store fails.
pub async fn check_layout(metadata: &MetadataClient, root: &str) -> Result<(), String> {
    let path = ledgers::layout(root);
    let result = metadata.get(&path).await;
    let Some((value, _)) = result.map_err(|error| error.to_string())? else {
        return Ok(());
    };
    // A format version, then `<ledger manager>:<version>`.
    let layout = String::from_utf8_lossy(&value);
    match layout.split(['\n', ':']).nth(1) {
        Some(manager) if LEDGER_MANAGERS.contains(&manager) => Ok(()),
        _ => Err(format!(
            "{path} is {layout:?}, but only the hierarchical layout is supported"
        )),
    }
}

/// The drivers of a store's clients.
#[derive(Default)]
pub(crate) struct Drivers(Mutex<Vec<Weak<Shared>>>);

impl Drivers {
    pub(crate) fn all(&self) -> Vec<Arc<Shared>> {
        lock(&self.0).iter().filter_map(Weak::upgrade).collect()
    }

    fn notify(&self, notification: &MetadataReply) {
        for shared in self.all() {
            shared
                .inbox
                .push(Message::Metadata(vec![notification.clone()]));
        }
    }
}

impl Watcher for Drivers {
    fn on_change(&self, path: &str) {
        let path = path.to_owned();
        self.notify(&MetadataReply::Changed { path });
    }

    fn on_session(&self, state: SessionState) {
        if state == SessionState::Established {
            self.notify(&MetadataReply::SessionEstablished);
        }
    }
}

struct Store {
    metadata: Arc<dyn MetadataStore>,
    settings: Settings,
    tls: Option<Connector>,
    runtime: Handle,
    clock: Clock,
    drivers: Arc<Drivers>,
}

impl LedgerStore for Store {
    fn connect(&self, sink: Arc<dyn ReplySink>) -> Box<dyn LedgerClient> {
        let shared = Arc::new(Shared::new(self.settings.clone()));
        lock(&self.drivers.0).push(Arc::downgrade(&shared));
        let metadata = Arc::clone(&self.metadata);
        let driver = Driver::new(
            Arc::clone(&shared),
            Arc::clone(&self.drivers),
            metadata,
            sink,
            self.clock,
            &self.settings,
            self.tls.clone(),
        );
        self.runtime.spawn(driver.run());
        Box::new(StoreClient {
            shared,
            unconfirmed_bytes_max: self.settings.unconfirmed_bytes_max,
        })
    }

    /// Checks the drivers and not the bookies: restarting a broker does not repair a bookie.
    fn ping(&self, on_alive: Box<dyn FnOnce() + Send>) {
        let ping = Ping::new(on_alive);
        for shared in self.drivers.all() {
            shared.inbox.push(Message::Ping(ping.clone()));
        }
        ping.answer();
    }

    fn stats(&self) -> Option<ReplicationStats> {
        let (mut total, now) = (ReplicationStats::default(), self.clock.now().instant);
        for shared in self.drivers.all() {
            let stats = lock(&shared.client).stats(now);
            total.ensemble_changes += stats.ensemble_changes;
            total.add_errors += stats.add_errors;
            total.read_errors += stats.read_errors;
            total.speculative_reads += stats.speculative_reads;
            for (sum, count) in total
                .add_latency_buckets
                .iter_mut()
                .zip(stats.add_latency_buckets)
            {
                *sum += count;
            }
            total.add_latency_sum_micros += stats.add_latency_sum_micros;
            total.writable_bookies = total.writable_bookies.max(stats.writable_bookies);
            total.read_only_bookies = total.read_only_bookies.max(stats.read_only_bookies);
            total.quarantined_bookies = total.quarantined_bookies.max(stats.quarantined_bookies);
        }
        Some(total)
    }
}

struct StoreClient {
    shared: Arc<Shared>,
    unconfirmed_bytes_max: usize,
}

impl LedgerClient for StoreClient {
    fn submit(&self, requests: Vec<LedgerRequest>) {
        let cost = cost_of_appends(&requests);
        self.shared
            .unconfirmed_bytes
            .fetch_add(cost, Ordering::Relaxed);
        self.shared.inbox.push(Message::Requests(requests));
    }

    fn is_saturated(&self) -> bool {
        self.shared.unconfirmed_bytes.load(Ordering::Relaxed) > self.unconfirmed_bytes_max
    }
}

impl Drop for StoreClient {
    fn drop(&mut self) {
        self.shared.inbox.push(Message::Stop);
    }
}
