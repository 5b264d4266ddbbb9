//! Has the topics free space while read-only bookies leave too few for a new ledger. A topic that
//! does not write would not notice, and would keep its open ledger for good.

use crate::threads::shard_inbox::ShardInbox;
use hulse_ledger_store::LedgerStore;
use hulse_shard::ShardInput;
use std::sync::Arc;
use std::time::Duration;

/// A topic that stores nothing between two checks gives up its consumed open ledger.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Checks periodically for the life of the process.
pub(crate) async fn monitor(
    ledgers: Arc<dyn LedgerStore>,
    ensemble_size: u64,
    inboxes: Vec<Arc<ShardInbox>>,
) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let stats = ledgers.stats().unwrap_or_default();
        // If bookies are missing instead, space does not help, and an open ledger may still work.
        let registered = stats.writable_bookies + stats.read_only_bookies;
        if stats.writable_bookies < ensemble_size && registered >= ensemble_size {
            for inbox in &inboxes {
                inbox.push([ShardInput::BookiesFull]);
            }
        }
    }
}
