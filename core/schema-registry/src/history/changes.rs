//! Changes a history in the stores: adds a version or a tombstone, or purges all of it.
//!
//! A new version is written in this order: create a ledger, append, seal, then add it to the
//! locator by compare-and-set. A crash in between leaves an unreferenced ledger.
//!
//! A version number is never used twice while its topic lives, because messages and clients keep it. A forced
//! deletion therefore replaces all versions by a tombstone with the next number. Only the *purge* of a deleted
//! topic removes the locator.
//!
//! A locator that is deleted and created again repeats its node's versions, so compare-and-set alone
//! would let a paused broker overwrite it. On shared stores, a writer therefore creates a *guard* key,
//! reads the locator once more, and writes only while its guard exists. A purge deletes all guards.

use super::{Interruption, SchemaHistory};
use crate::formats::{Locator, StoredSchema, VersionLocation};
use bytes::Bytes;
use hulse_events::{ErrorCode, SchemaData, SchemaRequest, VersionedSchema};
use hulse_model::metadata::{Condition, Expect, KeyKind, MetadataError};
use hulse_model::paths;

/// What a request adds to the history.
enum NewVersion {
    Schema(SchemaData),
    Tombstone,
    /// The tombstone of a forced deletion, which replaces all versions.
    FirstTombstone,
}

impl NewVersion {
    fn schema(&self) -> Option<&SchemaData> {
        match self {
            NewVersion::Schema(schema) => Some(schema),
            NewVersion::Tombstone | NewVersion::FirstTombstone => None,
        }
    }
}

impl SchemaHistory {
    /// Makes the change that the first queued request needs, and responds to it.
    pub(super) async fn change(&mut self) -> Result<(), Interruption> {
        let request = self.queue().front().map(|pending| pending.request.clone());
        let response = match request {
            Some(SchemaRequest::Check { schema, .. }) => {
                Some(self.register_version(NewVersion::Schema(schema)).await?)
            }
            Some(SchemaRequest::Delete { force: false }) => {
                Some(self.register_version(NewVersion::Tombstone).await?)
            }
            Some(SchemaRequest::Delete { force: true }) => {
                let dropped = self.record_dropped().await?;
                if self.node_version.is_some() {
                    self.register_version(NewVersion::FirstTombstone).await?;
                }
                self.delete_dropped(dropped).await?;
                None
            }
            Some(SchemaRequest::Purge { lease, absent }) => {
                let dropped = self.record_dropped().await?;
                if self.node_version.is_some() {
                    self.purge(lease, absent).await?;
                }
                self.delete_dropped(dropped).await?;
                None
            }
            Some(SchemaRequest::Get { .. } | SchemaRequest::All) | None => return Ok(()),
        };
        if let Some(pending) = self.queue().pop_front() {
            self.stores.with(|ctx| ctx.respond(&pending, Ok(response)));
        }
        Ok(())
    }

    async fn register_version(&mut self, new: NewVersion) -> Result<VersionedSchema, Interruption> {
        let ledger = self.write_ledger(&new).await?;

        let needs_guard = self.has_shared_stores && self.node_version.is_some();
        let guard = needs_guard.then(|| format!("{}/{ledger}", paths::schema_guards(&self.id)));
        if let Some(guard) = &guard
            && let Err(error) = self.create_guard(guard).await
        {
            self.stores.with(|ctx| {
                ctx.delete_key_in_background(guard.clone());
                ctx.delete_in_background(&self.id, ledger);
            });
            return Err(self.read_again_after(ErrorCode::MetadataError, &error));
        }

        let version = self.locator.next_version();
        let schema = new.schema().cloned().unwrap_or_default();
        let replaces_all = matches!(new, NewVersion::FirstTombstone);
        let mut locator = self.locator.clone();
        if replaces_all {
            locator.locations.clear();
        }
        locator
            .locations
            .push(VersionLocation::new(version, ledger, &schema));
        if let Err(error) = self.write_locator(locator, guard).await {
            // After a concurrent write or an unknown outcome, the next read shows whether it is listed.
            self.unconfirmed_ledgers.push(ledger);
            return Err(self.read_again_after(ErrorCode::MetadataError, &error));
        }

        if replaces_all {
            self.stored.clear();
        }
        let stored_ms = i64::try_from(self.wall_ms()).unwrap_or(i64::MAX);
        self.stored.push(StoredSchema {
            schema: new.schema().cloned(),
            stored_ms,
        });
        self.delete_leftovers();
        Ok(VersionedSchema {
            version,
            schema,
            stored_ms,
        })
    }

    /// Writes a version into a new ledger, and returns its id.
    async fn write_ledger(&mut self, new: &NewVersion) -> Result<i64, Interruption> {
        loop {
            let error = match self.stores.create().await {
                Ok(ledger) => match self.stores.append_and_seal(ledger, self.encode(new)).await {
                    Ok(()) => return Ok(ledger),
                    Err(error) => {
                        self.stores
                            .with(|ctx| ctx.delete_in_background(&self.id, ledger));
                        error
                    }
                },
                Err(error) => error,
            };
            self.count_failure(ErrorCode::PersistenceError, &error)?;
        }
    }

    fn encode(&self, new: &NewVersion) -> Bytes {
        if matches!(new, NewVersion::FirstTombstone) {
            let version = self.locator.next_version();
            return StoredSchema::encode_first_tombstone(&self.id, version, self.wall_ms());
        }
        StoredSchema::encode(&self.id, new.schema(), self.wall_ms(), &self.locator)
    }

    fn wall_ms(&self) -> u64 {
        self.stores.with(|ctx| ctx.now.wall.0)
    }

    /// Creates a guard, and confirms that the locator has not changed before that.
    async fn create_guard(&self, guard: &str) -> Result<(), MetadataError> {
        let (kind, expect) = (KeyKind::Ephemeral, Expect::Absent);
        self.stores
            .put(guard.to_owned(), Bytes::new(), kind, expect, Vec::new())
            .await?;
        match self.stores.get(self.path()).await? {
            Some((value, _)) if Locator::decode(&value).as_ref() == Ok(&self.locator) => Ok(()),
            _ => Err(MetadataError::BadVersion(
                self.path(),
                "it has changed".to_owned(),
            )),
        }
    }

    /// Replaces the locator by compare-and-set, and gives up the guard.
    async fn write_locator(
        &mut self,
        locator: Locator,
        guard: Option<String>,
    ) -> Result<(), MetadataError> {
        let guard_exists = guard
            .clone()
            .map(|guard| Condition::Key(guard, Expect::Version(0)));
        let written = self.stores.put(
            self.path(),
            locator.encode(),
            KeyKind::Persistent,
            self.expected(),
            Vec::from_iter(guard_exists),
        );
        let written = written.await;
        if let Some(guard) = guard {
            self.stores.with(|ctx| ctx.delete_key_in_background(guard));
        }
        self.node_version = Some(written?);
        self.locator = locator;
        self.tries = 0;
        Ok(())
    }

    /// Deletes the locator, while the key `lease` exists and the keys `absent` do not.
    async fn purge(&mut self, lease: String, absent: Vec<String>) -> Result<(), Interruption> {
        let mut conditions = Vec::new();
        for path in absent {
            conditions.push(Condition::Key(path, Expect::Absent));
        }
        conditions.push(Condition::Key(lease, Expect::Version(0)));
        if self.has_shared_stores {
            if let Err(error) = self.delete_guards().await {
                return Err(self.read_again_after(ErrorCode::MetadataError, &error));
            }
            conditions.push(Condition::NoChildren(paths::schema_guards(&self.id)));
        }

        match self
            .stores
            .delete(self.path(), self.expected(), conditions)
            .await
        {
            Ok(()) => {
                self.tries = 0;
                self.node_version = None;
                self.stored.clear();
                self.locator.locations.clear();
                self.delete_leftovers();
            }
            // A condition is not met, so the schemas stay.
            Err(MetadataError::BadVersion(path, _)) if path != self.path() => {}
            Err(error) => return Err(self.read_again_after(ErrorCode::MetadataError, &error)),
        }
        Ok(())
    }

    async fn delete_guards(&self) -> Result<(), MetadataError> {
        let parent = paths::schema_guards(&self.id);
        let names = self.stores.children(parent.clone()).await?;
        for name in names.iter().rev() {
            let guard = format!("{parent}/{name}");
            self.stores
                .delete(guard, Expect::Anything, Vec::new())
                .await?;
        }
        Ok(())
    }

    fn expected(&self) -> Expect {
        self.node_version.map_or(Expect::Absent, Expect::Version)
    }
}
