//! Consistency checks on the data directory at startup. The metadata lists ledgers and the entry
//! log stores them. With only one of the two, the broker would serve empty topics and reuse ledger
//! ids.
//!
//! A first start creates the metadata, then the log, then topics, so an interrupted first start
//! cannot fail these checks.

use crate::start_error::StartError;
use hulse_disk_log::manifest::Manifest;
use hulse_disk_log::{LogKind, LogSettings};
use hulse_io::Disk;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::WallTime;
use hulse_model::paths::MANAGED_LEDGERS;
use hulse_os_io::OsDisk;
use std::path::Path;

/// Any of these identifies a data directory, even after an interrupted first start.
const BROKER_FILES: [&str; 4] = ["LOCK", "log", METADATA_FILE, "metadata.redb.new"];

pub const METADATA_FILE: &str = "metadata.redb";

/// Created by the file system.
const IGNORED_FILES: [&str; 1] = ["lost+found"];

/// Rejects a non-empty directory without broker files, to catch mistakes such as `--data-dir ~`. A
/// missing directory is accepted, and an unreadable one fails later when it is opened.
///
/// # Errors
///
/// [`StartError::ForeignDirectory`] or [`StartError::BookieDirectory`].
pub fn check_data_directory(directory: &Path) -> Result<(), StartError> {
    let Ok(entries) = std::fs::read_dir(directory) else {
        return Ok(());
    };
    let mut names: Vec<String> = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| !IGNORED_FILES.contains(&name.as_str()))
        .collect();
    names.sort();
    if is_bookies(directory) {
        return Err(StartError::BookieDirectory(directory.display().to_string()));
    }
    match names.first() {
        Some(first)
            if !names
                .iter()
                .any(|name| BROKER_FILES.contains(&name.as_str())) =>
        {
            Err(StartError::ForeignDirectory {
                directory: directory.display().to_string(),
                holds: first.clone(),
            })
        }
        _ => Ok(()),
    }
}

fn is_bookies(directory: &Path) -> bool {
    let settings = LogSettings::new(super::LOG_DIRECTORY, [0; 16]);
    // The directory exists, so nothing is created.
    let manifest = OsDisk::new(directory).map(|disk| Manifest::load(&disk, &settings));
    matches!(manifest, Ok(Ok(Some(manifest))) if manifest.kind() == LogKind::Bookie)
}

/// Whether an entry log exists, even a corrupt one.
pub fn has_log(disk: &dyn Disk, log_directory: &str) -> bool {
    let settings = LogSettings::new(log_directory, [0; 16]);
    !matches!(Manifest::load(disk, &settings), Ok(None))
}

/// Rejects metadata that lists topics when there is no entry log. Call before creating a log.
///
/// # Errors
///
/// [`StartError::LogMissing`], or a failure to read the store.
pub fn check_log_exists(
    store: &mut EmbeddedStore,
    now: WallTime,
    has_log: bool,
    log_directory: &str,
) -> Result<(), StartError> {
    if has_log {
        return Ok(());
    }
    let topics = MetadataRequest::Children {
        op_id: 0,
        path: MANAGED_LEDGERS.to_owned(),
    };
    for reply in store.step(now, vec![topics]) {
        if let MetadataReply::Children { result, .. } = reply
            && !result?.is_empty()
        {
            return Err(StartError::LogMissing(log_directory.to_owned()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
