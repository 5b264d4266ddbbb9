//! Finds what would stop a start with a valid configuration. It changes nothing and connects to
//! nothing, and a running broker may hold the ports and the data directory.

use crate::config::{Deployment, ValidConfig};
use crate::stores::MetadataStores;
use rustix::fs::{Access, access};
use std::error::Error;
use std::io;
use std::path::Path;

/// Returns the first obstacle.
pub fn check(config: &ValidConfig, deployment: Deployment) -> Result<(), Box<dyn Error>> {
    hulse_broker::check_start(&config.settings, deployment == Deployment::Cluster)?;
    match (deployment, &config.nats) {
        (Deployment::Cluster, _) => {
            MetadataStores::check(&config.stores)?;
            config.stores.bookkeeper.check()?;
            if let Some(tls) = config.stores.bookie_tls.settings() {
                tls.config()
                    .map_err(|error| format!("cannot set up TLS for bookies: {error}"))?;
            }
        }
        (Deployment::Standalone, Some(nats)) => nats.check_files()?,
        (Deployment::Standalone, None) => {
            let directory = &config.settings.data_directory;
            hulse_broker::check_data_directory(directory)?;
            check_writable(directory).map_err(|error| {
                let directory = directory.display();
                format!("this user cannot write to the data directory {directory}: {error}")
            })?;
        }
    }
    Ok(())
}

/// Checks the directory, or the one in which it would be created.
fn check_writable(directory: &Path) -> io::Result<()> {
    let directory = std::path::absolute(directory)?;
    let mut ancestors = directory.ancestors();
    let existing = ancestors.find(|path| path.symlink_metadata().is_ok());
    match existing.filter(|path| path.is_dir()) {
        Some(path) => Ok(access(path, Access::WRITE_OK | Access::EXEC_OK)?),
        None => Err(io::ErrorKind::NotADirectory.into()),
    }
}
