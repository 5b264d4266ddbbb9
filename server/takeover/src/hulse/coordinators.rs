//! The state of Hulse's transaction coordinators, which each keep in a cursor of their topic.

use super::{read_cursor, write_cursor};
use crate::change_log::{Plan, Step};
use crate::context::Pass;
use crate::log::Nodes;
use anyhow::{Error, Result};
use hulse_events::transactions::{CURSOR_NAME, TxnId};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::{TopicName, paths};
use hulse_transactions::StoredCoordinator;
use std::collections::BTreeMap;

/// The coordinators by id.
#[derive(Default)]
pub(crate) struct Coordinators(BTreeMap<u64, StoredCoordinator>);

impl Coordinators {
    /// Reads one, and plans the removal of its topic. Returns its open transactions and its next sequence number.
    pub async fn take(
        &mut self,
        pass: &Pass<'_>,
        id: u64,
        topic: &TopicName,
        plan: &mut Plan,
    ) -> Result<(Vec<TxnId>, u64)> {
        let path = paths::log(topic);
        let nodes = Nodes::read(&pass.cluster.metadata, &path).await?;
        let mut ledgers =
            LedgerList::decode(&nodes.list.clone().unwrap_or_default())?.all_ledgers();
        let mut found = (Vec::new(), 0);
        for (name, value) in &nodes.cursors {
            if let Some(saved) = read_cursor(pass, name, value, &mut ledgers)
                .await?
                .filter(|_| name == CURSOR_NAME)
            {
                let stored = StoredCoordinator::restore(&saved).map_err(Error::msg)?;
                found = (stored.open().collect(), stored.next_sequence());
                self.0.insert(id, stored);
            }
        }
        plan.leave(ledgers);
        nodes.replace(&Nodes::default(), &path, Step::Last, plan);
        Ok(found)
    }

    pub fn is_committed(&self, id: TxnId) -> bool {
        self.0
            .get(&id.coordinator)
            .is_some_and(|it| it.is_committed(id))
    }

    /// The nodes of a coordinator that uses no sequence number before `next_sequence`.
    pub async fn nodes(pass: &Pass<'_>, next_sequence: u64) -> Result<Nodes> {
        let cursor = write_cursor(
            pass,
            &pass.broker().ledgers,
            StoredCoordinator::record(next_sequence),
        )
        .await?;
        let list = LedgerList {
            excludes_pulsar: true,
            ..LedgerList::default()
        };
        Ok(Nodes {
            list: Some(list.encode()),
            cursors: [(CURSOR_NAME.to_owned(), cursor)].into(),
        })
    }
}
