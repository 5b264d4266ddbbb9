//! Is a data directory whole? Its metadata names ledgers and its log holds them; with only one of the two a broker
//! would serve empty topics, and give the numbers of old ledgers to new ones.
//!
//! A first start makes the metadata before the log, and the log before any topic. So neither refusal below can be the
//! trace of a start that was cut short.

use crate::server::StartError;
use hulse_bookie::local::{COUNTER_PATH, parse_counter};
use hulse_disk_log::LogSettings;
use hulse_disk_log::manifest::Manifest;
use hulse_io::Disk;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_metadata_store::{Expect, KeyKind, MetadataReply, MetadataRequest};
use hulse_model::WallTime;
use std::path::Path;

/// The root of what topics keep (BROKER.md B2).
const MANAGED_LEDGERS_ROOT: &str = "/managed-ledgers";

/// What a broker leaves in its directory; any of it makes it ours, also a first start that was cut short.
const BROKER_FILES: [&str; 4] = ["LOCK", "log", "metadata.redb", "metadata.redb.new"];

/// What a file system puts into its root.
const IGNORED_FILES: [&str; 1] = ["lost+found"];

/// Refuses a directory with other people's files and none of ours: `--data-dir ~` is a slip. One that is not there yet
/// is fine; one that cannot be read is left to whoever opens it.
///
/// # Errors
/// [`StartError::ForeignDirectory`].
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

/// Whether there is a log, be it a damaged one.
pub fn has_log(disk: &dyn Disk, log_directory: &str) -> bool {
    let settings = LogSettings::new(log_directory, [0; 16]);
    !matches!(Manifest::load(disk, &settings), Ok(None))
}

/// Whether the store is as new as the log, whose highest ledger this is. One that was put back from a copy may not be: then numbers
/// of ledgers go on behind that, so that no topic gets entries of others, and the log has to keep what nobody knows.
///
/// # Errors
/// The store cannot be read or written.
pub fn reconcile_ledger_counter(
    store: &mut EmbeddedStore,
    now: WallTime,
    highest_ledger: Option<i64>,
) -> Result<bool, StartError> {
    let counter = MetadataRequest::Get {
        ticket: 0,
        path: COUNTER_PATH.to_owned(),
    };
    let mut next = 1;
    for reply in store.turn(now, vec![counter]) {
        if let MetadataReply::Got { result, .. } = reply {
            // One that is no number is told to whoever wants the next one.
            let found = result?;
            next = found
                .map_or(Some(1), |(value, _)| parse_counter(&value))
                .unwrap_or(i64::MAX);
        }
    }
    let Some(highest) = highest_ledger.filter(|highest| *highest >= next) else {
        return Ok(true);
    };
    tracing::error!(
        highest,
        next,
        "the metadata is older than the messages, as if it came from a copy: what was stored since then is found by no topic. It \
         is kept until the next start. If there is newer metadata, stop and put it back now"
    );
    let counter = MetadataRequest::Put {
        ticket: 0,
        path: COUNTER_PATH.to_owned(),
        value: (highest + 1).to_string().into(),
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    };
    for reply in store.turn(now, vec![counter]) {
        if let MetadataReply::Put { result, .. } = reply {
            result?;
        }
    }
    Ok(false)
}

/// Refuses a store that knows topics where there is no log for them. To be asked before a log is made.
///
/// # Errors
/// [`StartError::LogMissing`]; or the store cannot be read.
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
        ticket: 0,
        path: MANAGED_LEDGERS_ROOT.to_owned(),
    };
    for reply in store.turn(now, vec![topics]) {
        if let MetadataReply::Children { result, .. } = reply
            && !result?.is_empty()
        {
            return Err(StartError::LogMissing(log_directory.to_owned()));
        }
    }
    Ok(())
}
