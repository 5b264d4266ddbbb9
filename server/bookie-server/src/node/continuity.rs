//! Raises the bookie's [`Generation`], and suspends the cluster if the metadata store is older than
//! the disk.
//!
//! A raise follows a change by up to a second. For that time, the newest ledger is the witness: the
//! store must have it, or have given out its id.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use hulse_auto_recovery::ledger::{BATCH_LEDGERS, StoredLedger};
use hulse_auto_recovery::{Changes, Error, Store, bookies, restore};
use hulse_bookie::node::{Continuity, GENERATION_FILE, Generation};
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path, restore_path};
use hulse_io::Disk;
use hulse_metadata_store::{Condition, Expect};
use tokio::sync::{Mutex, watch};

use super::cookie::Cookie;
use super::{Ending, Status};
use crate::held_calls::LedgerChecks;
use crate::restore_checks::Generations;
use crate::{DataDirectory, Handle};

/// The least time between two raises.
const RAISE_PERIOD: Duration = Duration::from_secs(1);
/// The longest time between two checks, in case a change was not reported.
const CHECK_PERIOD: Duration = Duration::from_secs(30);

/// The generation key and the restore key, as read together.
struct Keys {
    stored: StoredGeneration,
    expect: Expect,
    is_restore_pending: bool,
}

pub(super) struct Witness {
    store: Store,
    id: String,
    cookie: Arc<Cookie>,
    disk: Arc<dyn Disk>,
    status: Arc<Status>,
    /// Differs in a copy of the directory, unless that is a snapshot of the whole file system.
    origin: u64,
    /// Locked from a read of the keys until what follows from it is done.
    generation: Mutex<Generation>,
    /// What the disk has, for readers that must not wait for that lock.
    saved: watch::Sender<Generation>,
}

impl Witness {
    pub(super) fn load(
        store: &Store,
        id: &str,
        cookie: &Arc<Cookie>,
        directory: &DataDirectory,
        status: &Arc<Status>,
    ) -> Result<Witness, Error> {
        let generation = Generation::load(&*directory.disk).map_err(disk_error)?;
        let origin = directory.disk.file_identity(GENERATION_FILE);
        Ok(Witness {
            store: store.clone(),
            id: id.to_owned(),
            cookie: Arc::clone(cookie),
            disk: directory.disk(),
            status: Arc::clone(status),
            origin: origin.map_err(disk_error)?,
            generation: Mutex::new(generation),
            saved: watch::Sender::new(generation),
        })
    }

    pub(super) fn generations(&self) -> Generations {
        Generations::new(&self.store, &self.id, self.saved.subscribe())
    }

    /// Whether the disk may lack what the bookie has confirmed. Call before the log is opened.
    pub(super) async fn is_disk_outdated(&self) -> Result<bool, Error> {
        let generation = self.generation.lock().await;
        Ok(generation.is_live_copy(self.origin)
            || generation.compare(self.read().await?.stored) == Continuity::DiskIsOlder
            || self.cookie.compare().await? == Continuity::DiskIsOlder)
    }

    /// Takes the generation over from the bookie's earlier processes. If the disk is outdated, its
    /// rebuild must be recorded first, because this removes the evidence.
    pub(super) async fn begin(&self, handle: &Handle) -> Result<(), Error> {
        let mut generation = self.generation.lock().await;
        let lookup = &handle.context().lookup;
        let recent = lookup.ledgers().into_iter().rev();
        for ledger in recent.take_while(|ledger| !generation.covers(*ledger)) {
            (checks(handle).gate()).note(ledger, lookup.fingerprint(ledger));
            if checks(handle).gate().newest().is_some() {
                break;
            }
        }
        generation.attempt(self.read().await?.stored, self.origin);
        self.save(*generation).await?;
        // The cookie's version has no checksum, so it counts only until there is a generation.
        if generation.is_confirmed() || self.cookie.compare().await? != Continuity::StoreIsOlder {
            self.cookie.adopt_version().await?;
        }
        drop(generation);
        self.step(handle, true).await.map(drop)
    }

    /// Runs until another process has advanced this bookie's generation.
    pub(super) async fn keep(self: Arc<Self>, handle: Handle, changes: Arc<Changes>) -> Ending {
        let (mut has_changed, mut reused) = (false, checks(&handle).reused().subscribe());
        loop {
            tokio::select! {
                () = handle.context().changed.notified() => has_changed = true,
                _ = reused.changed() => {}
                () = changes.wait(if has_changed { RAISE_PERIOD } else { CHECK_PERIOD }) => {}
            }
            match self.step(&handle, has_changed).await {
                Ok(false) => {
                    let id = &self.id;
                    return Ending::Failed(format!(
                        "another process has run as bookie {id} on a copy of this data directory"
                    ));
                }
                Ok(true) if !std::mem::take(&mut has_changed) => continue,
                Ok(true) => {}
                Err(error) => {
                    tracing::debug!("cannot compare the disk with the metadata store: {error}");
                    has_changed = true;
                }
            }
            tokio::time::sleep(RAISE_PERIOD).await;
        }
    }

    /// Raises the generation after the log is closed, so that every earlier copy is outdated and a
    /// later one is not.
    pub(super) async fn end(&self, handle: &Handle) -> Result<(), Error> {
        let mut generation = self.generation.lock().await;
        let keys = self.read().await?;
        match self.verify(&generation, &keys, handle).await? {
            Ok(Continuity::Proven) if !keys.is_restore_pending => {
                self.raise(&mut generation, &keys, None, 0).await
            }
            _ => Ok(()),
        }
    }

    /// Returns the ledgers among `absent`, whose keys were not found, that are certainly deleted.
    pub(super) async fn confirm_deletion(
        &self,
        mut absent: Vec<i64>,
        handle: &Handle,
    ) -> Result<Vec<i64>, Error> {
        let generation = self.generation.lock().await;
        let keys = self.read().await?;
        if keys.is_restore_pending
            || handle.context().mode.is_suspended()
            || generation.compare(keys.stored) != Continuity::Proven
            || self.cookie.compare().await? != Continuity::Proven
        {
            let text = "the metadata store may have been restored from a backup";
            return Err(Error::Failed(text.to_owned()));
        }
        let newest = checks(handle).gate().newest().map(|(ledger, _)| ledger);
        absent.retain(|ledger| generation.covers(*ledger) || Some(*ledger) > newest);
        Ok(absent)
    }

    /// Checks the store, and raises the generation if asked to. Returns false if the disk is behind.
    async fn step(&self, handle: &Handle, raises: bool) -> Result<bool, Error> {
        let mut generation = self.generation.lock().await;
        let (keys, mode) = (self.read().await?, &handle.context().mode);
        let newest = checks(handle).gate().newest().map(|(ledger, _)| ledger);
        if keys.is_restore_pending {
            mode.change(|it| it.is_suspended = true);
            restore::note_used_id(&self.store, generation.highest_ledger()).await?;
            return Ok(true);
        }
        match self.verify(&generation, &keys, handle).await? {
            Ok(Continuity::DiskIsOlder) => return Ok(false),
            Ok(Continuity::RestoreAccepted) => {
                // The backup may have the mark of a rebuild that has ended since.
                if self.status.ledgers_to_rebuild.load(Ordering::Relaxed) == 0 {
                    let mark = bookies::rebuilding_path(&self.store, &self.id);
                    self.store.delete(&mark, Expect::Anything).await?;
                }
                self.cookie.adopt_version().await?;
                checks(handle).reused().send_replace(None);
                self.raise(&mut generation, &keys, newest, self.origin)
                    .await?;
            }
            Ok(_) if raises => {
                self.raise(&mut generation, &keys, newest, self.origin)
                    .await?
            }
            Ok(_) => {}
            Err(evidence) => {
                mode.change(|it| it.is_suspended = true);
                let evidence = format!("bookie {}: {evidence}", self.id);
                tracing::error!("the metadata store was restored from a backup; {evidence}");
                // An acceptance that was written since the read must not be undone.
                let unchanged = Condition::Key(self.path(), keys.expect);
                restore::suspend(&self.store, &evidence, Some(unchanged)).await?;
                restore::note_used_id(&self.store, generation.highest_ledger()).await?;
                return Ok(true);
            }
        }
        mode.change(|it| it.is_suspended = false);
        Ok(true)
    }

    /// The error is the evidence of a restore that is not accepted.
    async fn verify(
        &self,
        generation: &Generation,
        keys: &Keys,
        handle: &Handle,
    ) -> Result<Result<Continuity, String>, Error> {
        let (continuity, checks) = (generation.compare(keys.stored), checks(handle));
        let of_cookie = self.cookie.compare().await?;
        let reused = match continuity {
            Continuity::DiskIsOlder => return Ok(Ok(continuity)),
            // The command has not seen this disk if the bookie was down.
            Continuity::RestoreAccepted => self.find_reused(handle).await?,
            _ if [continuity, of_cookie].contains(&Continuity::StoreIsOlder) => {
                return Ok(Err("its disk has changed since the backup".to_owned()));
            }
            _ => *checks.reused().borrow(),
        };
        let is_reused = |ledger| Ok(Err(format!("it has an older ledger with the id {ledger}")));
        if let Some(ledger) = reused {
            return is_reused(ledger);
        }
        let newest = checks.gate().newest();
        let Some((ledger, fingerprint)) = newest.filter(|(id, _)| !generation.covers(*id)) else {
            return Ok(Ok(continuity));
        };
        match StoredLedger::read(&self.store, ledger).await? {
            Some(stored) if stored.fingerprint().conflicts_with(fingerprint) => is_reused(ledger),
            None if restore::take_ledger_id(&self.store).await? <= ledger => Ok(Err(format!(
                "it has ledger {ledger}, whose id the store has not given out"
            ))),
            _ => Ok(Ok(continuity)),
        }
    }

    async fn find_reused(&self, handle: &Handle) -> Result<Option<i64>, Error> {
        for batch in handle.ledgers().chunks(BATCH_LEDGERS) {
            let found = StoredLedger::read_all(&self.store, batch).await?;
            let lookup = handle.context().lookup.clone();
            let is_reused =
                move |it: &StoredLedger| it.fingerprint().conflicts_with(lookup.fingerprint(it.id));
            let find = move || found.into_iter().flatten().find(is_reused);
            if let Some(stored) = super::blocking(find).await? {
                return Ok(Some(stored.id));
            }
        }
        Ok(None)
    }

    async fn raise(
        &self,
        generation: &mut Generation,
        keys: &Keys,
        newest: Option<i64>,
        origin: u64,
    ) -> Result<(), Error> {
        let value = generation.attempt(keys.stored, origin).encode();
        self.save(*generation).await?;
        let written = self.store.write(&self.path(), value, keys.expect).await?;
        written.ok_or_else(|| Error::Failed(format!("{} has changed", self.path())))?;
        generation.confirm(keys.stored, newest);
        self.save(*generation).await
    }

    async fn read(&self) -> Result<Keys, Error> {
        // The command that accepts a restore deletes the first key after it has written the second.
        let restore = self.store.get(&restore_path(self.store.root())).await?;
        let (value, stat): (Option<Bytes>, _) = self.store.get(&self.path()).await?.unzip();
        Ok(Keys {
            stored: StoredGeneration::decode(&value.unwrap_or_default()),
            expect: stat.map_or(Expect::Absent, |stat| Expect::Version(stat.version)),
            is_restore_pending: restore.is_some(),
        })
    }

    async fn save(&self, generation: Generation) -> Result<(), Error> {
        let disk = Arc::clone(&self.disk);
        (super::blocking(move || generation.save(&*disk)).await?).map_err(disk_error)?;
        self.saved.send_replace(generation);
        Ok(())
    }

    fn path(&self) -> String {
        generation_path(self.store.root(), &self.id)
    }
}

fn checks(handle: &Handle) -> &LedgerChecks {
    let checks = handle.context().checks.as_deref();
    checks.expect("Invariant: a node's server has a membership")
}

fn disk_error(error: std::io::Error) -> Error {
    Error::Failed(format!("cannot use {GENERATION_FILE}: {error}"))
}
