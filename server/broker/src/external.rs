//! A standalone broker whose stores are in another system, such as NATS JetStream.

use crate::BrokerSettings;
use crate::context::Services;
use crate::handle::BrokerHandle;
use crate::server::{Broker, Storage};
use crate::sockets::Port;
use crate::start_error::StartError;
use crate::threads::shard_inbox::ShardInbox;
use hulse_ledger_store::LedgerStore;
use hulse_metadata_store::MetadataStore;
use hulse_shard::ShardInput;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::watch;

/// Stores that only this broker writes to.
pub struct ExternalStores {
    /// The metadata store. An empty one is initialized.
    pub metadata: Arc<dyn MetadataStore>,
    /// The ledger store.
    pub ledgers: Arc<dyn LedgerStore>,
    /// A number that no other start on these stores has had.
    pub instance: u64,
    /// Whether publishing must be blocked for lack of space.
    pub is_full: watch::Receiver<bool>,
    /// Completes with the reason if the stores stop for good.
    pub failure: Pin<Box<dyn Future<Output = String> + Send>>,
}

impl Broker {
    /// Like [`Broker::start`], on these stores instead of a data directory.
    pub async fn start_on_external<F: Future<Output = ()>>(
        settings: BrokerSettings,
        stores: ExternalStores,
        start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
    ) -> Result<Broker, StartError> {
        let (stopped, failure) = watch::channel(None);
        tokio::spawn(async move { stopped.send_replace(Some(stores.failure.await)) });
        let later_failure = failure.clone();
        let open = |_: &_, services: &Services, inboxes: &[Arc<ShardInbox>]| {
            let supervisor = services.supervisor.clone();
            tokio::spawn(async move { supervisor.fail(reason(later_failure).await) });
            tokio::spawn(report_space(stores.is_full, inboxes.to_vec()));
            Ok(Storage {
                metadata: stores.metadata,
                ledgers: stores.ledgers,
                instance: stores.instance,
                is_shared: false,
                is_metadata_stale: false,
                publishable_bytes: None,
                // The shards have waited for their writes.
                close: Box::new(|| {}),
            })
        };
        tokio::select! {
            started = Broker::start_on(settings, Vec::new(), open, start_http) => started,
            reason = reason(failure) => Err(StartError::Storage(reason)),
        }
    }
}

async fn reason(mut failure: watch::Receiver<Option<String>>) -> String {
    let reason = failure.wait_for(Option::is_some).await;
    let reason = reason.ok().and_then(|reason| reason.clone());
    reason.unwrap_or_else(|| "the storage has stopped".to_owned())
}

async fn report_space(mut changes: watch::Receiver<bool>, inboxes: Vec<Arc<ShardInbox>>) {
    while changes.changed().await.is_ok() {
        let is_full = *changes.borrow_and_update();
        for inbox in &inboxes {
            inbox.push([ShardInput::DiskChanged { is_full }]);
            if is_full {
                inbox.push([ShardInput::ReclaimSpace]);
            }
        }
    }
}
