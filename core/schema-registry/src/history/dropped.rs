//! Deletes the ledgers of removed versions, also if the removal is interrupted.
//!
//! A removal first records the locator's ledgers in the key [`paths::dropped_schemas`], as decimal ids between
//! commas. After its change, it deletes those that the locator no longer lists, and then the key. The repetition
//! of a removal, or the deletion of the topic, finds what an interrupted one has left.

use super::{Interruption, SchemaHistory};
use hulse_events::ErrorCode;
use hulse_model::metadata::{Expect, KeyKind, MetadataError};
use hulse_model::paths;
use std::collections::BTreeSet;

impl SchemaHistory {
    /// Adds the locator's ledgers to the key, and returns all that it has.
    pub(super) async fn record_dropped(&mut self) -> Result<BTreeSet<i64>, Interruption> {
        let recorded = self.try_record_dropped().await;
        recorded.map_err(|error| self.read_again_after(ErrorCode::MetadataError, &error))
    }

    async fn try_record_dropped(&self) -> Result<BTreeSet<i64>, MetadataError> {
        let path = paths::dropped_schemas(&self.id);
        let (mut ledgers, mut expect) = (BTreeSet::new(), Expect::Absent);
        if let Some((value, stat)) = self.stores.get(path.clone()).await? {
            let text = String::from_utf8_lossy(&value);
            ledgers.extend(text.split(',').flat_map(str::parse::<i64>));
            expect = Expect::Version(stat.version);
        }
        let known = ledgers.len();
        ledgers.extend(self.locator.locations.iter().map(|version| version.ledger));
        if ledgers.len() > known {
            let value = Vec::from_iter(ledgers.iter().map(i64::to_string)).join(",");
            self.stores
                .put(path, value.into(), KeyKind::Persistent, expect, Vec::new())
                .await?;
        }
        Ok(ledgers)
    }

    /// Deletes the ledgers that the locator does not list, and then the key.
    pub(super) async fn delete_dropped(
        &mut self,
        mut ledgers: BTreeSet<i64>,
    ) -> Result<(), Interruption> {
        if ledgers.is_empty() {
            return Ok(());
        }
        for version in &self.locator.locations {
            ledgers.remove(&version.ledger);
        }
        for ledger in ledgers {
            while let Err(error) = self.stores.delete_ledger(ledger).await {
                self.count_failure(ErrorCode::PersistenceError, &error)?;
            }
            self.tries = 0;
        }
        let path = paths::dropped_schemas(&self.id);
        loop {
            let deletion = self
                .stores
                .delete(path.clone(), Expect::Anything, Vec::new());
            match deletion.await {
                Ok(()) => return Ok(()),
                Err(error) => self.count_failure(ErrorCode::MetadataError, &error)?,
            }
        }
    }
}
