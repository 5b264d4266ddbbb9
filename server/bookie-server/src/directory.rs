//! A bookie's data directory. The log has the same name as a standalone broker's, so that every
//! version of that broker finds the manifest and refuses the directory.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use hulse_bookie::node::Node;
use hulse_disk_log::manifest::Manifest;
use hulse_disk_log::{LogKind, LogSettings};
use hulse_io::{Disk, Rng};
use hulse_os_io::{DirectoryLock, OsDisk, OsRng};

use crate::settings::{Settings, StartError};

const LOG_DIRECTORY: &str = "log";
pub(crate) const RESERVE_FILE: &str = "reserve";
/// Cookie files start with this.
const COOKIE_PREFIX: &str = "COOKIE";
/// The last is created by the file system.
const OWN_FILES: [&str; 4] = ["LOCK", LOG_DIRECTORY, RESERVE_FILE, "lost+found"];

/// A data directory that this process has locked.
pub struct DataDirectory {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) limbo: BTreeSet<i64>,
    _lock: Option<DirectoryLock>,
}

impl DataDirectory {
    /// Creates the directory if it is missing, and locks it.
    ///
    /// # Errors
    /// The settings are invalid, or the directory is unusable, in use or not a bookie's.
    pub fn lock(settings: &Settings) -> Result<DataDirectory, StartError> {
        settings.check()?;
        let path = &settings.data_directory;
        let mut disk = OsDisk::new(path).map_err(StartError::Directory)?;
        check_contents(&disk, path)?;
        if settings.disk_bytes_max > 0 {
            disk = disk.with_quota(settings.disk_bytes_max);
        }
        Ok(DataDirectory {
            disk: Arc::new(disk),
            limbo: BTreeSet::new(),
            _lock: Some(DirectoryLock::acquire(path).map_err(StartError::Directory)?),
        })
    }

    /// A directory on a disk that no other process can use.
    #[must_use]
    pub fn on_disk(disk: Arc<dyn Disk>) -> DataDirectory {
        DataDirectory {
            disk,
            limbo: BTreeSet::new(),
            _lock: None,
        }
    }

    /// Whether an entry log exists, even a damaged one.
    #[must_use]
    pub fn has_log(&self) -> bool {
        !matches!(load_manifest(&*self.disk), Ok(None))
    }

    /// Creates an empty entry log, unless one exists.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn create_log(&self, settings: &Settings) -> Result<(), StartError> {
        if !self.has_log() {
            open_node(self.disk(), settings)?;
        }
        Ok(())
    }

    /// The directory's files.
    #[must_use]
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Names the ledgers whose records an earlier disk may have held. Until
    /// [`Handle::end_limbo`](crate::Handle::end_limbo), they refuse ordinary adds and never deny
    /// having an entry. This is not stored.
    pub fn set_limbo(&mut self, ledgers: BTreeSet<i64>) {
        self.limbo = ledgers;
    }
}

fn load_manifest(disk: &dyn Disk) -> Result<Option<Manifest>, hulse_disk_log::LogError> {
    Manifest::load(disk, &LogSettings::new(LOG_DIRECTORY, [0; 16]))
}

/// Refuses the data of other programs, before anything is written. A directory with a bookie's log
/// may hold other files too.
fn check_contents(disk: &OsDisk, path: &Path) -> Result<(), StartError> {
    let names = disk.list("").map_err(StartError::Directory)?;
    let is_own = |name: &&String| OWN_FILES.contains(&&name[..]) || name.starts_with(COOKIE_PREFIX);
    let kind = load_manifest(disk)?.map(|manifest| manifest.kind());
    let contents = match (kind, names.iter().find(|name| !is_own(name))) {
        (Some(LogKind::Bookie), _) | (None, None) => return Ok(()),
        (Some(LogKind::Embedded), _) => "belongs to `hulse standalone`".to_owned(),
        (None, Some(name)) if name == "current" => {
            "has the files of an Apache bookie, which Hulse cannot read".to_owned()
        }
        (None, Some(name)) => format!("contains {name} but no bookie data"),
    };
    Err(StartError::ForeignDirectory {
        directory: path.display().to_string(),
        contents,
    })
}

/// Recovers or creates the log.
pub(crate) fn open_node(disk: Arc<dyn Disk>, settings: &Settings) -> Result<Node, StartError> {
    let mut rng = OsRng::new().map_err(StartError::Rng)?;
    let store_id = u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64());
    let mut log = LogSettings::new(LOG_DIRECTORY, store_id.to_be_bytes());
    log.segment_bytes = settings.segment_bytes;
    log.open_files_max = log.open_files_max.min(open_files_max() / 8);
    let mut node = Node::open(disk, log)?;
    let report = node.bookie().recovery_report();
    if report.tail_truncated {
        tracing::info!("truncated an unconfirmed write at the end of the entry log");
    }
    if report.may_be_incomplete {
        tracing::error!(
            "the entry log may have lost confirmed entries or fences. The bookie serves the entries \
             that it has, but stays read-only. Check the disk, and decommission the bookie"
        );
    }
    Ok(node)
}

/// The process's open file limit.
pub(crate) fn open_files_max() -> usize {
    let limit = hulse_os_io::limits::open_files();
    limit.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(usize::MAX))
}
