//! The marks of under-replicated ledgers and their locks, in BookKeeper's layout below
//! `underreplication`:
//!
//! ```text
//! LAYOUT                                  type: "BASIC", version: 1
//! ledgers/xxxx/xxxx/xxxx/xxxx/urL%010d    replica: "<bookie>" ..., ctime: <milliseconds>
//! locks/urL%010d                          ephemeral; bookieId: "<holder>"
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::future::join_all;
use hulse_bookkeeper_wire::recovery_keys;
use hulse_metadata_store::{Expect, KeyKind, MetadataError};

use crate::{Error, Store};
use hulse_bookkeeper_wire::text_format::{self, string_field};

const LAYOUT: &str = "type: \"BASIC\"\nversion: 1\n";
const RELEASE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Creates the keys that Apache's auditor and workers expect, and checks the layout.
pub async fn prepare(store: &Store) -> Result<(), Error> {
    // As parents that are created on demand, ZooKeeper would delete them with their last child.
    let parents = ["", "ledgers", "locks", "auditorelection"];
    for path in parents.map(|name| store.recovery_path(name)) {
        let path = path.trim_end_matches('/');
        store.write(path, Bytes::new(), Expect::Absent).await?;
    }
    let path = store.recovery_path("LAYOUT");
    store.write(&path, LAYOUT.into(), Expect::Absent).await?;
    let (found, _) = store.get(&path).await?.unzip();
    let found = found.unwrap_or_default();
    let is_same =
        |name| text_format::value(&found, name) == text_format::value(LAYOUT.as_bytes(), name);
    match is_same("type") && is_same("version") {
        true => Ok(()),
        false => Err(Error::Failed(format!(
            "{path} is {:?}, but only {LAYOUT:?} is supported",
            String::from_utf8_lossy(&found)
        ))),
    }
}

fn mark_path(store: &Store, ledger: i64) -> String {
    recovery_keys::mark_path(store.root(), ledger)
}

/// The mark of an under-replicated ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The bookies whose copies are missing or in doubt.
    pub bookies: BTreeSet<String>,
    /// When the ledger was marked, in milliseconds since 1970.
    pub created_ms: Option<u64>,
    version: i64,
}

impl Mark {
    /// Reads a ledger's mark.
    pub async fn read(store: &Store, ledger: i64) -> Result<Option<Mark>, Error> {
        let found = store.get(&mark_path(store, ledger)).await?;
        Ok(found.map(|(value, stat)| Mark::decode(&value, stat.version)))
    }

    /// Reads the marks of those of `ledgers` that have one.
    pub async fn read_all(store: &Store, ledgers: Vec<i64>) -> Result<BTreeMap<i64, Mark>, Error> {
        let paths = ledgers.iter().map(|id| mark_path(store, *id)).collect();
        let mut marks = BTreeMap::new();
        for (ledger, found) in ledgers.into_iter().zip(store.get_all(paths).await?) {
            if let Some((value, stat)) = found {
                marks.insert(ledger, Mark::decode(&value, stat.version));
            }
        }
        Ok(marks)
    }

    fn decode(value: &[u8], version: i64) -> Mark {
        Mark {
            bookies: text_format::values(value, "replica").into_iter().collect(),
            created_ms: text_format::value(value, "ctime").and_then(|text| text.parse().ok()),
            version,
        }
    }

    /// Removes the mark, unless the ledger has been marked again. Returns whether it is gone.
    pub(crate) async fn remove(&self, store: &Store, ledger: i64) -> Result<bool, Error> {
        let (path, expect) = (mark_path(store, ledger), Expect::Version(self.version));
        Ok(store.delete(&path, expect).await?)
    }
}

/// Marks a ledger. An existing mark gets a new version, so that a running repair does not remove it.
pub async fn mark(store: &Store, ledger: i64, bookies: &[String]) -> Result<(), Error> {
    loop {
        let path = mark_path(store, ledger);
        let (old, stat) = store.get(&path).await?.unzip();
        let expect = stat.map_or(Expect::Absent, |stat| Expect::Version(stat.version));
        let value = recovery_keys::extend_mark(&old.unwrap_or_default(), bookies, now_ms());
        if store.write(&path, value, expect).await?.is_some() {
            return Ok(());
        }
    }
}

/// Marks several ledgers at the same time.
pub(crate) async fn mark_all(store: &Store, ledgers: &[(i64, Vec<String>)]) -> Result<(), Error> {
    let mut marks = Vec::new();
    for (ledger, bookies) in ledgers {
        marks.push(mark(store, *ledger, bookies));
    }
    join_all(marks).await.into_iter().collect()
}

/// Those of `ledgers` that are marked.
pub(crate) async fn among(store: &Store, ledgers: &[i64]) -> Result<Vec<i64>, Error> {
    let paths = ledgers.iter().map(|id| mark_path(store, *id)).collect();
    let found = ledgers.iter().zip(store.get_all(paths).await?);
    Ok(found.filter_map(|(id, mark)| mark.and(Some(*id))).collect())
}

/// The time in Unix milliseconds.
#[must_use]
pub fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// The marked ledgers, in ascending order.
pub async fn list(store: &Store) -> Result<Vec<i64>, Error> {
    let mut marked = Vec::new();
    for batch in directories(store)
        .await?
        .chunks(crate::ledger::BATCH_LEDGERS)
    {
        marked.extend(among(store, batch).await?);
    }
    Ok(marked)
}

/// The ledgers that have a directory for a mark, in ascending order. Apache's workers can leave empty
/// ones behind.
pub(crate) async fn directories(store: &Store) -> Result<Vec<i64>, Error> {
    // The four levels of directories spell the id.
    let mut level = vec![(store.recovery_path("ledgers"), 0_u64)];
    for _ in 0..4 {
        let mut next = Vec::new();
        for (path, high) in level {
            for name in store.children(&path).await? {
                let low = u16::from_str_radix(&name, 16).ok();
                next.extend(low.map(|low| (format!("{path}/{name}"), high << 16 | u64::from(low))));
            }
        }
        level = next;
    }
    Ok(level.iter().map(|(_, id)| id.cast_signed()).collect())
}

/// Deletes the locks of all tasks. Call only while auto-recovery is suspended.
pub(crate) async fn delete_locks(store: &Store) -> Result<(), Error> {
    let directory = store.recovery_path("locks");
    for name in store.children(&directory).await? {
        store
            .delete(&format!("{directory}/{name}"), Expect::Anything)
            .await?;
    }
    Ok(())
}

/// The locks of one task. They only prevent duplicate work: a lock can expire unnoticed, so every
/// change of a ledger is conditional on the ledger's own version.
pub struct Locks {
    store: Store,
    holder: Bytes,
}

impl Locks {
    /// `owner` is shown to operators.
    #[must_use]
    pub fn new(store: &Store, owner: &str) -> Locks {
        let holder = format!("{owner}-{}", uuid::Uuid::new_v4().simple());
        Locks {
            store: store.clone(),
            holder: string_field("bookieId", &holder).into(),
        }
    }

    fn path(&self, ledger: i64) -> String {
        self.store.recovery_path(&format!("locks/urL{ledger:010}"))
    }

    async fn is_held(&self, ledger: i64) -> Result<bool, Error> {
        let found = self.store.get(&self.path(ledger)).await?;
        Ok(found.is_some_and(|(holder, _)| holder == self.holder))
    }

    /// Returns false if another task holds the lock.
    pub async fn acquire(&self, ledger: i64) -> Result<bool, Error> {
        let (path, holder) = (self.path(ledger), self.holder.clone());
        let put = self
            .store
            .put(&path, holder, Expect::Absent, KeyKind::Ephemeral);
        match put.await {
            Ok(Some(_)) => Ok(true),
            Ok(None) => self.is_held(ledger).await,
            Err(error) => {
                // The write may have taken effect.
                self.release(ledger).await;
                Err(error.into())
            }
        }
    }

    /// Waits out timeouts, because a forgotten lock would last as long as the session.
    pub async fn release(&self, ledger: i64) {
        loop {
            let result = match self.is_held(ledger).await {
                Ok(true) => {
                    let deleted = self
                        .store
                        .delete(&self.path(ledger), Expect::Anything)
                        .await;
                    deleted.map_err(Error::from)
                }
                other => other,
            };
            match result {
                Ok(_) => return,
                Err(Error::Metadata(MetadataError::Timeout(_))) => {
                    tokio::time::sleep(RELEASE_RETRY_DELAY).await;
                }
                Err(error) => return tracing::warn!("cannot unlock ledger {ledger}: {error}"),
            }
        }
    }
}
