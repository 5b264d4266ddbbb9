//! The election of the auditor.
//!
//! A candidate recognises its entry by the bookie id, so an entry that an earlier process or a
//! timed-out write left behind counts as its own. At worst two auditors then mark the same ledgers.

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
        Ok(all.into_iter().next())
    }

    /// The ids of the candidates, beginning with the winner.
    async fn candidates(self, store: &Store) -> Result<Vec<String>, Error> {
        let path = self.path(store);
        if self == Election::LeaderKey {
            let found = store.get(&path).await?;
            let id = found.map(|(value, _)| serde_json::from_slice(&value).unwrap_or_default());
            return Ok(id.into_iter().collect());
        }
        let mut names = store.children(&path).await?;
        names.sort_by_key(|name| name.trim_start_matches("V_").parse().unwrap_or(u64::MAX));
        let paths = names.iter().map(|name| format!("{path}/{name}")).collect();
        let votes = store.get_all(paths).await?.into_iter().flatten();
        let ids = votes.map(|(vote, _)| text_format::value(&vote, "bookieId").unwrap_or_default());
        Ok(ids.collect())
    }

    /// Stands for election if necessary, and returns whether `id` has won.
    pub(crate) async fn take_part(self, store: &Store, id: &str) -> Result<bool, Error> {
        let mut candidates = self.candidates(store).await?;
        // While another bookie holds the leader key, a write could only be refused.
        let must_write = match self {
            Election::Votes => !candidates.iter().any(|candidate| candidate == id),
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
        Ok(candidates.first().is_some_and(|winner| winner == id))
    }
}
