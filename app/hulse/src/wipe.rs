//! `hulse standalone --wipe-data`: deletes the broker's files and nothing else.

use hulse_disk_log::file_names;
use hulse_os_io::DirectoryLock;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const METADATA: &str = "metadata.redb";
const MANIFEST: &str = "log/MANIFEST";

/// Deletes all metadata and messages. Fails without deleting anything if another process uses the
/// directory, or if its files were not written by Hulse.
pub fn wipe(directory: &Path) -> io::Result<()> {
    // Identify the directory before locking it, because locking creates a file.
    if broker_files(directory)?.is_empty() {
        return Ok(());
    }
    let has_metadata =
        starts_with(&directory.join(METADATA), b"redb") && directory.join("LOCK").is_file();
    if !has_metadata && !starts_with(&directory.join(MANIFEST), b"HulseLog") {
        return Err(io::Error::other("it is not a Hulse data directory"));
    }
    let _lock = DirectoryLock::acquire(directory)?;
    for file in broker_files(directory)? {
        let named = |error| io::Error::other(format!("{}: {error}", file.display()));
        fs::remove_file(&file).map_err(named)?;
    }
    tracing::warn!("--wipe-data: deleted all data in {}", directory.display());
    Ok(())
}

/// The existing broker files in deletion order. A broker refuses a log without metadata, so it
/// never serves the rest of an interrupted wipe, and the manifest still identifies the directory.
fn broker_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let names = [
        METADATA,
        "metadata.redb.new",
        "reserve",
        "log/METADATA_COMMITS",
        "log/KEEP_LEDGERS",
        "log/MANIFEST.new",
    ];
    let mut files: Vec<PathBuf> = names.map(|name| directory.join(name)).into();
    let segments = directory.join("log").join(file_names::SEGMENTS);
    if segments.is_dir() {
        for entry in fs::read_dir(segments)? {
            let entry = entry?;
            let path = entry.path();
            // A new log cannot be created next to such a file, so stop before deleting anything.
            if entry
                .file_name()
                .to_str()
                .and_then(file_names::parse)
                .is_none()
            {
                return Err(io::Error::other(format!(
                    "Hulse did not write {}",
                    path.display()
                )));
            }
            files.push(path);
        }
    }
    files.push(directory.join(MANIFEST));
    files.retain(|file| file.is_file());
    Ok(files)
}

fn starts_with(path: &Path, magic: &[u8]) -> bool {
    let mut start = vec![0; magic.len()];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == magic
}
