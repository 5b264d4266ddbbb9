//! What an acceptance has found. It is stored before anything changes, because a repetition could not
//! find it again.

use std::collections::BTreeSet;

use bytes::Bytes;
use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_metadata_store::Expect;
use serde_json::{Value, json};

use crate::{Error, Store};

const DIRECTORY: &str = "restore-notes";

/// A note has less than 2 KB.
const NOTES_PER_KEY: usize = 256;

/// The notes of one kind on the pending restore, each with a ledger's `id`.
pub struct Notes {
    /// Begins the names of their keys. It differs for each suspension of the cluster.
    prefix: String,
    keys: usize,
    all: Vec<Value>,
}

impl Notes {
    /// Reads those that earlier attempts have stored.
    pub async fn read(store: &Store, kind: &str) -> Result<Notes, Error> {
        let suspension = store.get(&restore_path(store.root())).await?;
        let number = suspension.map_or(0, |(_, stat)| stat.incarnation);
        let prefix = store.recovery_path(&format!("{DIRECTORY}/{number}-{kind}-"));
        let (mut keys, mut all) = (0, Vec::new());
        while let Some((value, _)) = store.get(&format!("{prefix}{keys}")).await? {
            all.extend(serde_json::from_slice::<Vec<Value>>(&value).unwrap_or_default());
            keys += 1;
        }
        Ok(Notes { prefix, keys, all })
    }

    /// In the order in which they were added.
    #[must_use]
    pub fn all(&self) -> &[Value] {
        &self.all
    }

    /// Adds those on ledgers that have none yet. A dry run does not store them.
    pub async fn add(
        &mut self,
        store: &Store,
        notes: impl IntoIterator<Item = Value>,
        is_dry_run: bool,
    ) -> Result<(), Error> {
        let known = self.ledgers();
        let is_new = |note: &Value| note["id"].as_i64().is_none_or(|id| !known.contains(&id));
        let new = Vec::from_iter(notes.into_iter().filter(is_new));
        for batch in new.chunks(NOTES_PER_KEY).filter(|_| !is_dry_run) {
            let (path, value) = (
                format!("{}{}", self.prefix, self.keys),
                json!(batch).to_string(),
            );
            store
                .write(
                    &store.recovery_path(DIRECTORY),
                    Bytes::new(),
                    Expect::Absent,
                )
                .await?;
            store.write(&path, value.into(), Expect::Anything).await?;
            self.keys += 1;
        }
        self.all.extend(new);
        Ok(())
    }

    /// The ledgers that have a note.
    #[must_use]
    pub fn ledgers(&self) -> BTreeSet<i64> {
        self.all.iter().filter_map(|it| it["id"].as_i64()).collect()
    }
}

/// Deletes the notes of all restores.
pub(super) async fn delete_all(store: &Store) -> Result<(), Error> {
    let directory = store.recovery_path(DIRECTORY);
    for name in store.children(&directory).await? {
        store
            .delete(&format!("{directory}/{name}"), Expect::Anything)
            .await?;
    }
    Ok(())
}
