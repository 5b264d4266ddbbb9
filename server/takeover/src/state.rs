//! The node `paths::TAKEOVER`, as JSON. Brokers read only its phase.
//!
//! A command claims the node by writing it, and makes each later change conditional on that version. So a
//! second command stops the first, and none waits for a lock after a kill.

use crate::context::Takeover;
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use hulse_metadata_store::{Condition, Expect};
use hulse_model::paths::TAKEOVER;
use hulse_model::paths::cluster::BROKERS;
use hulse_resources::takeover::Phase;
use serde::{Deserialize, Serialize};

/// The value of the node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct State {
    pub phase: Phase,
    /// The phase to which an undo returns; `None` if there was no node.
    pub previous: Option<Phase>,
    /// Names the conversion. Its ledgers are tagged `ID/ATTEMPT`.
    pub id: String,
    /// Counts the change logs that were begun. Only the last can be in use.
    pub attempt: u32,
    /// The ledger with the complete change log. Until there is one, no other node has changed.
    #[serde(rename = "journal")]
    pub change_log: Option<i64>,
    /// Those of earlier conversions whose leftovers still exist.
    #[serde(rename = "earlierJournals")]
    pub earlier_change_logs: Vec<i64>,
}

impl State {
    pub fn tag(&self) -> String {
        format!("{}/{}", self.id, self.attempt)
    }

    /// Whether a ledger with this tag belongs to an earlier attempt.
    pub fn has_abandoned(&self, tag: &str) -> bool {
        let earlier = |attempt: &str| attempt.parse().is_ok_and(|it: u32| it < self.attempt);
        tag.split_once('/')
            .is_some_and(|(id, attempt)| id == self.id && earlier(attempt))
    }
}

/// The node as it was last read or written.
pub(crate) struct StateNode<'a> {
    cluster: &'a Takeover,
    found: Option<(State, i64)>,
}

impl StateNode<'_> {
    pub async fn read(cluster: &Takeover) -> Result<StateNode<'_>> {
        let parse = |(value, stat): (Bytes, hulse_metadata_store::Stat)| {
            serde_json::from_slice(&value).map(|it| (it, stat.version))
        };
        let found = cluster.metadata.get(TAKEOVER).await?.map(parse).transpose();
        Ok(StateNode {
            cluster,
            found: found.with_context(|| format!("{TAKEOVER} is unreadable"))?,
        })
    }

    pub fn state(&self) -> Option<&State> {
        self.found.as_ref().map(|(state, _)| state)
    }

    pub fn phase(&self) -> Option<Phase> {
        self.state().map(|it| it.phase)
    }

    fn expect(&self) -> Expect {
        self.found
            .as_ref()
            .map_or(Expect::Absent, |(_, version)| Expect::Version(*version))
    }

    /// Holds until another command or a broker writes the node.
    pub fn is_unchanged(&self) -> Condition {
        Condition::Key(TAKEOVER.to_owned(), self.expect())
    }

    /// Writes the node, or deletes it. With `needs_stop`, no broker may be registered.
    pub async fn write(&mut self, state: Option<State>, needs_stop: bool) -> Result<()> {
        let value = state
            .as_ref()
            .map(serde_json::to_vec)
            .transpose()?
            .map(Bytes::from);
        let conditions =
            Vec::from_iter(needs_stop.then(|| Condition::NoChildren(BROKERS.to_owned())));
        let written = self
            .cluster
            .metadata
            .change_if(TAKEOVER, value, self.expect(), conditions)
            .await;
        let Some(version) =
            written.context("cannot store the state; all brokers must stay stopped")?
        else {
            bail!("another 'hulse takeover' or a broker has started meanwhile");
        };
        self.found = state.map(|it| (it, version));
        Ok(())
    }
}
