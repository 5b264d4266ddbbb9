//! The election of the auditor.
//!
//! A candidate recognises its entry by the bookie id, so an entry that an earlier process or a
//! timed-out write left behind counts as its own. At worst two auditors then mark the same ledgers.
//!
//! As in BookKeeper, a candidate that has lost reads all votes again only when the one before its own is gone.

use bytes::Bytes;
use hulse_metadata_store::{Expect, KeyKind};

use crate::{Error, Store};
use hulse_bookkeeper_wire::text_format::{self, string_field};

const VOTES: &str = "auditorelection";
const LEADER: &str = "leader";

/// The two ways in which Apache's bookies elect an auditor, depending on their metadata driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// BookKeeper's ZooKeeper driver: the lowest ephemeral key `auditorelection/V_<number>` wins.
    Votes,
    /// Pulsar's driver: the creator of the ephemeral key `leader` wins. The value is a JSON string.
    LeaderKey,
}

/// A candidate's key.
pub(crate) struct Entry {
    path: String,
    value: Bytes,
    id: String,
}

impl Election {
    pub(crate) fn path(self, store: &Store) -> String {
        store.recovery_path(match self {
            Election::Votes => VOTES,
            Election::LeaderKey => LEADER,
        })
    }

    /// The id of the auditor, whichever way it was elected.
    pub async fn auditor(store: &Store) -> Result<Option<String>, Error> {
        let mut all = Election::Votes.candidates(store).await?;
        all.extend(Election::LeaderKey.candidates(store).await?);
        Ok(all.into_iter().next().map(|entry| entry.id))
    }

    /// The candidates, beginning with the winner.
    async fn candidates(self, store: &Store) -> Result<Vec<Entry>, Error> {
        let path = self.path(store);
        let paths = match self {
            Election::LeaderKey => vec![path],
            Election::Votes => {
                let mut names = store.children(&path).await?;
                names.sort_by_key(|name| name.trim_start_matches("V_").parse().unwrap_or(u64::MAX));
                names.iter().map(|name| format!("{path}/{name}")).collect()
            }
        };
        let found = store.get_all(paths.clone()).await?;
        let entries = paths.into_iter().zip(found).filter_map(|(path, found)| {
            let (value, _) = found?;
            let id = match self {
                Election::LeaderKey => serde_json::from_slice(&value).unwrap_or_default(),
                Election::Votes => text_format::value(&value, "bookieId").unwrap_or_default(),
            };
            Some(Entry { path, value, id })
        });
        Ok(entries.collect())
    }

    /// Stands for election if necessary, and returns whether `id` has won. Between the calls, `queue` keeps a
    /// loser's vote and the one before it.
    pub(crate) async fn take_part(
        self,
        store: &Store,
        id: &str,
        queue: &mut Vec<Entry>,
    ) -> Result<bool, Error> {
        let paths = queue.iter().map(|entry| entry.path.clone()).collect();
        let found = store.get_all(paths).await?;
        let values = found.iter().flatten().map(|(value, _)| value);
        if !queue.is_empty() && values.eq(queue.iter().map(|entry| &entry.value)) {
            return Ok(false);
        }
        queue.clear();
        let mut candidates = self.candidates(store).await?;
        // While another bookie holds the leader key, a write could only be refused.
        let must_write = match self {
            Election::Votes => !candidates.iter().any(|candidate| candidate.id == id),
            Election::LeaderKey => candidates.is_empty(),
        };
        if must_write {
            let (path, value, kind) = match self {
                Election::Votes => (
                    format!("{}/V_", self.path(store)),
                    string_field("bookieId", id),
                    KeyKind::EphemeralSequential,
                ),
                Election::LeaderKey => (
                    self.path(store),
                    serde_json::Value::from(id).to_string(),
                    KeyKind::Ephemeral,
                ),
            };
            store.put(&path, value.into(), Expect::Absent, kind).await?;
            candidates = self.candidates(store).await?;
        }
        let place = candidates.iter().position(|candidate| candidate.id == id);
        if let Some(place @ 1..) = place {
            queue.extend(candidates.drain(place - 1..=place));
        }
        Ok(place == Some(0))
    }
}
