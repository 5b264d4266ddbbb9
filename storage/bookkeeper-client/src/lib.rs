//! A ledger store on a cluster of bookies.

use std::sync::Arc;

pub use hulse_bookkeeper_wire::DigestType;
use hulse_ledger_store::LedgerStore;
use hulse_metadata_store::MetadataStore;
pub use hulse_quorum::Settings;

/// Why the client cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartError(String);

impl std::fmt::Display for StartError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for StartError {}

/// Starts a client on the current tokio runtime. It stops when the store and its clients have been
/// dropped.
///
/// # Errors
/// Always: the client is not implemented.
pub async fn start(
    _metadata: Arc<dyn MetadataStore>,
    _settings: Settings,
) -> Result<Arc<dyn LedgerStore>, StartError> {
    Err(StartError(
        "the BookKeeper client is not implemented".into(),
    ))
}
