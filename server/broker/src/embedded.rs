//! The storage of `hulse standalone`: a bookie and a metadata store in one data directory.
//!
//! No other module of the broker knows which stores it runs on.
//!
//! ```text
//!   ledger_store ──▶ the threads of `hulse_journal`
//!        └─────────▶ metadata_thread
//! ```

mod disk_monitor;
pub(crate) mod disk_shares;
mod group_commit;
mod ledger_store;
mod metadata_thread;
mod sizing;
mod stale_metadata;
mod startup_checks;

pub use sizing::{DISK_BYTES_MIN, use_small_segments};
pub use stale_metadata::discard_orphan_ledgers;
pub use startup_checks::check_data_directory;

use crate::BrokerSettings;
use crate::budget::open_segments_max;
use crate::context::{Services, read_clock};
use crate::server::Storage;
use crate::start_error::StartError;
use crate::threads::shard_inbox::ShardInbox;
use disk_monitor::DiskMonitor;
use hulse_bookie::Bookie;
use hulse_disk_log::LogSettings;
use hulse_disk_log::manifest::Manifest;
use hulse_io::{Disk, OpenMode, Rng};
use hulse_journal::{Journal, JournalSettings};
use hulse_metadata_store::EmbeddedStore;
use hulse_os_io::disk::directory_size;
use hulse_os_io::{DirectoryLock, OsDisk, OsRng};
use hulse_reserve::{Reserve, ReserveAccess};
use ledger_store::EmbeddedLedgerStore;
use metadata_thread::MetadataThread;
use stale_metadata::CommitStamp;
use std::sync::Arc;

/// Size of the metadata store's page cache.
pub const METADATA_CACHE_BYTES: usize = 4 * 1024 * 1024;

/// The entry log's subdirectory of the data directory.
const LOG_DIRECTORY: &str = "log";

/// A data directory that this process has locked.
pub struct DataDirectory {
    disk: Arc<dyn Disk>,
    lock: Option<DirectoryLock>,
    earlier_starts: u64,
}

impl DataDirectory {
    /// Creates the directory if it is missing, and locks it.
    pub fn lock(settings: &BrokerSettings) -> Result<DataDirectory, StartError> {
        let path = &settings.data_directory;
        startup_checks::check_data_directory(path)?;
        let mut disk = OsDisk::new(path).map_err(StartError::Directory)?;
        if settings.disk_bytes_max > 0 {
            disk = disk.with_quota(settings.disk_bytes_max);
        }
        Ok(DataDirectory {
            disk: Arc::new(disk),
            lock: Some(DirectoryLock::acquire(path).map_err(StartError::Directory)?),
            earlier_starts: 0,
        })
    }

    /// A directory on a disk that no other process can use.
    pub fn on_disk(disk: Arc<dyn Disk>) -> DataDirectory {
        DataDirectory {
            disk,
            lock: None,
            earlier_starts: 0,
        }
    }

    /// Clients that were connected to these earlier brokers may hold their message ids, so even an
    /// empty directory gives out higher ones.
    pub fn after_starts(self, earlier_starts: u64) -> DataDirectory {
        DataDirectory {
            earlier_starts,
            ..self
        }
    }

    /// Adapts the settings to a small disk.
    pub fn fit(&self, settings: &mut BrokerSettings) -> Result<(), StartError> {
        // If the free space is unknown, failing appends reveal a full disk.
        let Ok(Some(free)) = self.disk.free_bytes() else {
            return Ok(());
        };
        if sizing::is_ample(settings, free) {
            return Ok(());
        }
        let used = directory_size(&settings.data_directory).map_err(StartError::Directory)?;
        let manifest = Manifest::load(&*self.disk, &LogSettings::new(LOG_DIRECTORY, [0; 16]))?;
        let earlier_segment_bytes = manifest.map(|manifest| u64::from(manifest.segment_bytes));
        sizing::fit_to_disk(settings, free + used, earlier_segment_bytes)
    }

    /// Recovers the stores and starts their threads. The shards are told when the disk is full.
    pub fn open(
        self,
        settings: &BrokerSettings,
        services: &Services,
        inboxes: &[Arc<ShardInbox>],
    ) -> Result<Storage, StartError> {
        let DataDirectory {
            disk,
            lock,
            earlier_starts,
        } = self;
        let has_log = startup_checks::has_log(disk.as_ref(), LOG_DIRECTORY);
        let sizes = disk_monitor::reserve_sizes(settings.segment_bytes);
        let reserve = Reserve::open(Arc::clone(&disk), disk_monitor::RESERVE_FILE, sizes)
            .map_err(StartError::Directory)?;
        let mut store = open_metadata(&reserve.disk(ReserveAccess::Full), has_log)?;
        let now = read_clock(&services.clock).wall;
        startup_checks::check_log_exists(&mut store, now, has_log, LOG_DIRECTORY)?;
        let log_disk = reserve.disk(ReserveAccess::ExceptCritical);
        let bookie = open_bookie(Arc::new(log_disk), settings)?;
        let highest_ledger = bookie.ledgers().into_iter().max();
        let critical_disk = reserve.disk(ReserveAccess::Full);
        let stamp = CommitStamp::open(&critical_disk);
        let keep_entries_up_to =
            stale_metadata::check(&critical_disk, &stamp, &mut store, now, highest_ledger)?;
        stale_metadata::skip_ledger_ids(&mut store, now, earlier_starts)?;

        let metadata_file = disk.open(startup_checks::METADATA_FILE, OpenMode::Read);
        let disk_monitor = Arc::new(DiskMonitor::new(
            disk,
            reserve,
            metadata_file.map_err(StartError::Directory)?,
            bookie.spares(),
            settings.segment_bytes,
            inboxes.to_vec(),
            Arc::clone(&services.counters),
        ));
        let journal_disk_monitor = Arc::clone(&disk_monitor);
        let counters = Arc::clone(&services.counters);
        let journal = Journal::start(
            &services.supervisor,
            bookie,
            JournalSettings {
                reader_threads: settings.reader_threads,
                compaction_bytes_per_second: settings.compaction_bytes_per_second,
                group_wait: settings.journal_group_wait,
                is_urgent: disk_monitor.is_low(),
            },
            move |elapsed| counters.journal_commit.record(elapsed),
            move || journal_disk_monitor.check_and_refill(),
        )
        .map_err(StartError::Thread)?;
        disk_monitor.check();
        let publishable_bytes = Some(disk_monitor.publishable());
        tokio::spawn(disk_monitor.run());

        let instance = store.owner();
        let (metadata, metadata_thread) =
            MetadataThread::start(store, stamp, services).map_err(StartError::Thread)?;
        let ledgers =
            EmbeddedLedgerStore::new(journal.handle(), metadata.clone(), keep_entries_up_to);
        Ok(Storage {
            metadata: metadata.clone(),
            ledgers: Arc::new(ledgers),
            instance,
            is_shared: false,
            publishable_bytes,
            is_metadata_stale: keep_entries_up_to.is_some(),
            close: Box::new(move || {
                journal.close();
                metadata.close();
                // A thread that panicked has already notified the supervisor.
                let _ = metadata_thread.join();
                drop(lock);
            }),
        })
    }
}

/// Set `must_exist` if an entry log exists: a missing metadata file then means data loss and must
/// not be recreated.
fn open_metadata(disk: &dyn Disk, must_exist: bool) -> Result<EmbeddedStore, StartError> {
    let settings = hulse_metadata_store::embedded::Settings {
        must_exist,
        cache_bytes: METADATA_CACHE_BYTES,
        ..hulse_metadata_store::embedded::Settings::default()
    };
    Ok(EmbeddedStore::open(disk, &settings)?)
}

fn open_bookie(disk: Arc<dyn Disk>, settings: &BrokerSettings) -> Result<Bookie, StartError> {
    let mut rng = OsRng::new().map_err(StartError::Rng)?;
    let mut store_id = [0; 16];
    for part in store_id.chunks_mut(8) {
        part.copy_from_slice(&rng.next_u64().to_le_bytes());
    }
    let mut log = LogSettings::new(LOG_DIRECTORY, store_id);
    log.segment_bytes = u32::try_from(settings.segment_bytes).unwrap_or(u32::MAX);
    log.open_files_max = open_segments_max();
    let bookie = Bookie::open(disk, log)?;
    let report = bookie.recovery_report();
    if report.tail_truncated {
        tracing::info!("truncated an unconfirmed write at the end of the entry log");
    }
    if report.damaged + report.damaged_headers > 0 {
        tracing::error!(
            "the entry log has {} corrupt regions and {} corrupt segment headers in synced data. \
             The affected entries are unreadable; all others are intact. Check the disk and \
             restore from a backup if available",
            report.damaged,
            report.damaged_headers
        );
    }
    Ok(bookie)
}

#[cfg(test)]
mod tests;
