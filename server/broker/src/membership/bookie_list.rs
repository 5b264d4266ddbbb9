//! The bookies that BookKeeper's metadata store knows.

use hulse_metadata_store::{MetadataClient, MetadataError, MetadataStore};
use std::sync::Arc;

/// Lists the bookies of a cluster.
pub struct BookieList {
    metadata: MetadataClient,
    cookies: String,
}

impl BookieList {
    /// `store` holds BookKeeper's metadata at `ledgers_root`.
    pub fn new(store: Arc<dyn MetadataStore>, ledgers_root: &str) -> BookieList {
        BookieList {
            metadata: MetadataClient::new(store),
            cookies: format!("{ledgers_root}/cookies"),
        }
    }

    /// The ids of all bookies that have joined and were not decommissioned.
    pub async fn ids(&self) -> Result<Vec<String>, MetadataError> {
        let paths = self.metadata.descendants(&self.cookies, 1).await?;
        let id = |path: &String| path[self.cookies.len() + 1..].to_owned();
        Ok(paths.iter().map(id).collect())
    }
}
