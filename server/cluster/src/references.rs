//! The ledgers that topics, subscriptions and schemas refer to.

use bytes::Bytes;
use hulse_auto_recovery::ledger::{BATCH_LEDGERS, StoredLedger};
use hulse_auto_recovery::{Error, Store};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::paths::MANAGED_LEDGERS;
use hulse_schema_registry::formats::Locator;
use std::collections::BTreeSet;

/// What a key describes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic,
    Cursor,
    Schema,
}

/// A key of Pulsar's metadata that refers to ledgers.
pub struct Reference {
    kind: Kind,
    path: String,
    /// The ledgers that must exist.
    required: Vec<i64>,
    all: Vec<i64>,
}

impl Reference {
    fn parse(kind: Kind, path: &str, value: &Bytes) -> Option<Reference> {
        let (required, mut all) = match kind {
            Kind::Topic => {
                let list = LedgerList::decode(value).ok()?;
                (list.required_ledgers(), list.all_ledgers())
            }
            Kind::Cursor => match CursorNode::decode(value).ok()? {
                CursorNode::InLedger {
                    ledger, previous, ..
                } => (vec![ledger], previous),
                CursorNode::Inline { previous, .. } => (Vec::new(), previous),
                CursorNode::Removed { ledgers } => (Vec::new(), ledgers),
            },
            Kind::Schema => {
                let locations = Locator::decode(value).ok()?.locations;
                (locations.iter().map(|it| it.ledger).collect(), Vec::new())
            }
        };
        all.extend(&required);
        Some(Reference {
            kind,
            path: path.to_owned(),
            required,
            all,
        })
    }

    async fn read(pulsar: &Store, kind: Kind, path: &str) -> Result<Option<Reference>, Error> {
        let found = pulsar.get(path).await?;
        Ok(found.and_then(|(value, _)| Reference::parse(kind, path, &value)))
    }
}

/// All references of a cluster.
pub struct References(Vec<Reference>);

impl References {
    /// Reads them from Pulsar's store.
    pub async fn read(pulsar: &Store) -> Result<References, Error> {
        let topics = below(pulsar, vec![pulsar.pulsar_path(MANAGED_LEDGERS)], 4).await?;
        let cursors = below(pulsar, topics.clone(), 1).await?;
        let schemas = below(pulsar, vec![pulsar.pulsar_path("/schemas")], 3).await?;
        let mut references = Vec::new();
        for (kind, paths) in [
            (Kind::Topic, topics),
            (Kind::Cursor, cursors),
            (Kind::Schema, schemas),
        ] {
            for batch in paths.chunks(BATCH_LEDGERS) {
                let found = batch.iter().zip(pulsar.get_all(batch.to_vec()).await?);
                let parsed = found.map(|(path, found)| Reference::parse(kind, path, &found?.0));
                references.extend(parsed.flatten());
            }
        }
        Ok(References(references))
    }

    /// Every ledger that is referred to.
    pub fn ledgers(&self) -> BTreeSet<i64> {
        self.0.iter().flat_map(|it| &it.all).copied().collect()
    }

    /// The required ledgers that have no metadata, each with the key that needs it. `listed` are the
    /// ledgers of a moment ago, in ascending order.
    pub async fn missing(
        &self,
        [store, pulsar]: [&Store; 2],
        listed: &[i64],
    ) -> Result<Vec<(i64, String)>, Error> {
        let mut missing = Vec::new();
        for Reference {
            kind,
            path,
            required,
            ..
        } in &self.0
        {
            for &ledger in required
                .iter()
                .filter(|id| listed.binary_search(id).is_err())
            {
                // A ledger is created before its reference and deleted after it.
                if StoredLedger::read(store, ledger).await?.is_none()
                    && let Some(now) = Reference::read(pulsar, *kind, path).await?
                    && now.required.contains(&ledger)
                {
                    missing.push((ledger, path.clone()));
                }
            }
        }
        Ok(missing)
    }

    /// The keys of one kind, each with the ledgers that it refers to.
    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = (&str, &[i64])> {
        let all = self.0.iter().filter(move |it| it.kind == kind);
        all.map(|it| (&it.path[..], &it.all[..]))
    }
}

/// The paths that are `depth` levels below those of `level`.
async fn below(pulsar: &Store, mut level: Vec<String>, depth: usize) -> Result<Vec<String>, Error> {
    for _ in 0..depth {
        for parents in std::mem::take(&mut level).chunks(BATCH_LEDGERS) {
            for (parent, names) in parents.iter().zip(pulsar.children_of_all(parents).await?) {
                level.extend(names.iter().map(|name| format!("{parent}/{name}")));
            }
        }
    }
    Ok(level)
}
