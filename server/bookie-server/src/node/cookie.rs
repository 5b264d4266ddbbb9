//! The cookie binds a bookie id to one disk and one cluster. A bookie that answered for another
//! disk would deny having confirmed entries; one that trusted another store would delete them all.
//!
//! The key `cookies/<id>` and the file `COOKIE` have the same text, in BookKeeper's layout 5. A
//! random disk id stands in for the directories, so a data directory can be moved:
//!
//! ```text
//! 5
//! bookieHost: "<id>"
//! journalDir: "hulse:<disk id>"
//! ledgerDirs: "1\thulse:<disk id>"
//! instanceId: "<the cluster's instance id>"
//! ```
//!
//! A first start writes `COOKIE.new`, creates the log, writes the key and renames the file, and can
//! be repeated after a crash at any point. Versions without a generation regularly rewrite the key
//! and keep its version in `COOKIE.version`, which reveals restores during their time.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use hulse_auto_recovery::bookies::{Bookies, State, cookie_path};
use hulse_auto_recovery::{Error, Store, instance_id, ledger, rebuild, restore};
use hulse_bookie::node::Continuity;
use hulse_bookkeeper_wire::text_format::{self, string_field};
use hulse_io::{Disk, OpenMode};
use hulse_metadata_store::Expect;

use crate::{DataDirectory, Settings};

const FILE: &str = "COOKIE";
const PENDING_FILE: &str = "COOKIE.new";
const VERSION_FILE: &str = "COOKIE.version";
const FILE_BYTES_MAX: usize = 64 * 1024;

const AFTER_RESTORE: &str = "If the store was restored from a backup that is older than this disk, \
    run 'hulse cluster begin-restore' and start the bookie again";

/// How the metadata store differs from what the disk expects.
#[derive(Debug, thiserror::Error)]
pub(super) enum Mismatch {
    #[error(
        "the data directory belongs to the BookKeeper instance {0}, but the metadata store holds \
         {1}: check metadataServiceUri"
    )]
    Instance(String, String),
    #[error(
        "the metadata store has no cookie of bookie {0}. If it was decommissioned, it can join as \
         a new bookie on an empty data directory. {AFTER_RESTORE}"
    )]
    Missing(String),
    #[error(
        "another disk has taken the place of bookie {0}, so this data directory is outdated. \
         {AFTER_RESTORE}"
    )]
    Replaced(String),
}

pub(super) struct Cookie {
    store: Store,
    id: String,
    text: Bytes,
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// The highest version of the key that this disk has seen.
    version: AtomicI64,
}

impl Cookie {
    /// Checks the cookie of a data directory, or gives a new directory one.
    pub(super) async fn establish(
        store: &Store,
        directory: &DataDirectory,
        settings: &Settings,
        id: &str,
        is_rebuilding: bool,
    ) -> Result<Cookie, Error> {
        let mut cookie = Cookie {
            store: store.clone(),
            id: id.to_owned(),
            text: Bytes::new(),
            disk: directory.disk(),
            directory: settings.data_directory.clone(),
            version: AtomicI64::new(0),
        };
        let (text, pending) = (cookie.read(FILE)?, cookie.read(PENDING_FILE)?);
        let rebuild = format!(
            "If its disk is lost or is to be replaced, run 'hulse cluster rebuild {id}' and start \
             on an empty data directory"
        );
        match (text, directory.has_log()) {
            (Some(text), true) => cookie.text = text,
            (None, has_log) if !has_log || pending.is_some() => {
                let expect = cookie.check_new(pending, is_rebuilding, &rebuild).await?;
                cookie.create(directory, settings, expect).await?;
            }
            _ => {
                return Err(cookie.refusal(&format!(
                    "it must have both the cookie and the log of bookie {id}. {rebuild}"
                )));
            }
        }
        let owner = text_format::value(&cookie.text, "bookieHost").unwrap_or_default();
        if owner != id {
            return Err(cookie.refusal(&format!(
                "it belongs to bookie {owner}, not {id}. Ledgers name a bookie by its id; set \
                 bookieId={owner} to keep the id at another address"
            )));
        }
        match cookie.stored_version().await? {
            Ok(_) => {}
            Err(Mismatch::Missing(_) | Mismatch::Replaced(_))
                if restore::evidence(store).await?.is_some() =>
            {
                // The disk may be newer than the backup, or have left before it.
                rebuild::record(store, id).await?;
                let (path, text) = (cookie_path(store, id), cookie.text.clone());
                store.write(&path, text, Expect::Anything).await?;
            }
            Err(mismatch) => return Err(cookie.refusal(&mismatch.to_string())),
        }
        if let Some(text) = cookie.read(VERSION_FILE)? {
            let version = String::from_utf8_lossy(&text).trim().parse();
            let invalid = |_| cookie.refusal(&format!("{VERSION_FILE} holds no number"));
            cookie.version = AtomicI64::new(version.map_err(invalid)?);
        }
        Ok(cookie)
    }

    /// Decides whether an empty disk may take the id, and sets the text of its cookie. Returns the
    /// state of the key that the decision rests on.
    async fn check_new(
        &mut self,
        pending: Option<Bytes>,
        is_rebuilding: bool,
        advice: &str,
    ) -> Result<Expect, Error> {
        let (store, id) = (&self.store, self.id.as_str());
        let instance = instance_id(store).await?;
        let (stored, stat) = store.get(&cookie_path(store, id)).await?.unzip();
        let expect = stat.map_or(Expect::Absent, |stat| Expect::Version(stat.version));
        if let Some(pending) = pending.filter(|pending| Some(pending) == stored.as_ref()) {
            self.text = pending;
            return Ok(expect);
        }
        let conflict = if is_rebuilding {
            let is_running = Bookies::read(store).await?.state(id) != State::Down;
            is_running.then(|| "is still registered. Wait until that has expired".to_owned())
        } else if stored.is_some() {
            Some(format!("has a cookie for another disk. {advice}"))
        } else {
            let count = ledger::naming(store, id).await?.len();
            (count > 0).then(|| format!("is named by {count} ledgers. {advice}"))
        };
        if let Some(conflict) = conflict {
            return Err(self.refusal(&format!("it is empty, but bookie {id} {conflict}")));
        }
        let disk = format!("hulse:{}", uuid::Uuid::new_v4());
        let fields = [
            string_field("bookieHost", id),
            string_field("journalDir", &disk),
            string_field("ledgerDirs", &format!("1\t{disk}")),
            string_field("instanceId", &instance),
        ];
        self.text = format!("5\n{}", fields.concat()).into();
        Ok(expect)
    }

    async fn create(
        &self,
        directory: &DataDirectory,
        settings: &Settings,
        expect: Expect,
    ) -> Result<(), Error> {
        let failed = |error: io::Error| self.refusal(&error.to_string());
        write(&*self.disk, PENDING_FILE, &self.text).map_err(failed)?;
        write(&*self.disk, VERSION_FILE, b"0\n").map_err(failed)?;
        let created = directory.create_log(settings);
        created.map_err(|error| Error::Failed(error.to_string()))?;
        let path = cookie_path(&self.store, &self.id);
        let written = self.store.write(&path, self.text.clone(), expect).await?;
        written
            .ok_or_else(|| self.refusal("another process is starting with the same bookie id"))?;
        self.disk.rename(PENDING_FILE, FILE).map_err(failed)?;
        self.disk.sync_dir("").map_err(failed)
    }

    /// The version of the key, if the store is this disk's cluster and knows this disk.
    pub(super) async fn stored_version(&self) -> Result<Result<i64, Mismatch>, Error> {
        let instance = format!("{}/INSTANCEID", self.store.root());
        let paths = vec![instance, cookie_path(&self.store, &self.id)];
        let mut found = self.store.get_all(paths).await?;
        let (cookie, instance) = (found.remove(1), found.remove(0));
        let instance = instance.map(|(id, _)| String::from_utf8_lossy(&id).into_owned());
        let expected = text_format::value(&self.text, "instanceId").unwrap_or_default();
        Ok(match cookie {
            _ if instance.as_ref() != Some(&expected) => {
                let found = instance.unwrap_or_else(|| "none".to_owned());
                Err(Mismatch::Instance(expected, found))
            }
            None => Err(Mismatch::Missing(self.id.clone())),
            Some((text, stat)) if text == self.text => Ok(stat.version),
            Some(_) => Err(Mismatch::Replaced(self.id.clone())),
        })
    }

    /// Compares the key's version with the recorded one.
    ///
    /// # Errors
    /// Also if the store does not know this disk.
    pub(super) async fn compare(&self) -> Result<Continuity, Error> {
        // A crash can have come between a write of the key and that of the file.
        Ok(
            match self.known_version().await? - self.version.load(Ordering::Relaxed) {
                ..0 => Continuity::StoreIsOlder,
                0 | 1 => Continuity::Proven,
                _ => Continuity::DiskIsOlder,
            },
        )
    }

    /// Records the key's version, once a difference has been dealt with.
    pub(super) async fn adopt_version(&self) -> Result<(), Error> {
        let (disk, version) = (Arc::clone(&self.disk), self.known_version().await?);
        if version != self.version.load(Ordering::Relaxed) {
            let save = move || write(&*disk, VERSION_FILE, format!("{version}\n").as_bytes());
            (super::blocking(save).await?).map_err(|error| self.refusal(&error.to_string()))?;
            self.version.store(version, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn known_version(&self) -> Result<i64, Error> {
        let version = self.stored_version().await?;
        version.map_err(|mismatch| Error::Failed(mismatch.to_string()))
    }

    fn read(&self, name: &str) -> Result<Option<Bytes>, Error> {
        let file = self.disk.open(name, OpenMode::Read);
        match file.and_then(|file| file.read_bytes(0, FILE_BYTES_MAX)) {
            Ok(bytes) => Ok(Some(Bytes::copy_from_slice(&bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.refusal(&error.to_string())),
        }
    }

    fn refusal(&self, reason: &str) -> Error {
        let directory = self.directory.display();
        Error::Failed(format!("cannot use {directory}: {reason}"))
    }
}

/// Replaces a file atomically and durably.
fn write(disk: &dyn Disk, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = format!("{name}.tmp");
    let file = disk.open(&temporary, OpenMode::CreateOrOpen)?;
    file.write_at(&[bytes], 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()?;
    disk.rename(&temporary, name)?;
    disk.sync_dir("")
}
