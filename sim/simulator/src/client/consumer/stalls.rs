//! The backlogs that a consumer's own acks explain. Only a restart of its application ends them.

use super::Consumer;
use super::damage::ACK_PASSES_DAMAGED;
use crate::client::admin;
use crate::client::receiver::Received;
use crate::{audit, outcome};
use hulse_reference_model::{ACK_IN_DOUBT, Known, Position};
use std::collections::BTreeMap;

impl Consumer<'_> {
    pub(super) fn may_stall(&self) -> bool {
        self.state.acks.stall().is_some() || self.left_by_acks().next().is_some()
    }

    /// Returns whether the broker has a backlog that the library's state explains.
    pub(super) async fn report_stall(&self) -> bool {
        let path = format!("persistent/{}/stats", self.log.name());
        let stats = admin::get(self.world, self.log.site, &path)
            .await
            .unwrap_or_default();
        let backlog = &stats["subscriptions"][&self.subscription.name]["msgBacklog"];
        let backlog = backlog.as_u64().unwrap_or(0) as usize;
        if backlog == 0 {
            return false;
        }
        let known = match self.state.acks.stall() {
            Some(known) => Some(known),
            None => self.explain_by_acks(backlog).await,
        };
        if known.is_some() {
            let text = format!(
                "{} on {} leaves {backlog} entries, with {:?}",
                self.receiver.name(),
                self.log,
                self.state.options
            );
            outcome::violated("backlog does not drain", text, known);
        }
        known.is_some()
    }

    /// The messages that cumulative acks may have left, each with the cause.
    fn left_by_acks(&self) -> impl Iterator<Item = (&Received, Known)> {
        let (in_doubt, damaged) = (self.state.doubts.left(), self.state.damage.left());
        let in_doubt = in_doubt.map(|message| (message, ACK_IN_DOUBT));
        in_doubt.chain(damaged.map(|message| (message, ACK_PASSES_DAMAGED)))
    }

    /// `None` unless those messages make up all entries of the backlog.
    async fn explain_by_acks(&self, backlog: usize) -> Option<Known> {
        let acked = audit::acked_entries(self.world, self.log, self.number).await?;
        let mut entry_counts = BTreeMap::<Position, usize>::new();
        let mut cause = None;
        for (message, known) in self.left_by_acks() {
            let (position, _) = message.delivery.place;
            if !acked.iter().any(|range| range.contains(&position)) {
                entry_counts.insert(position, message.positions.len());
                cause = Some(known);
            }
        }
        trace!(
            "{} may have left {entry_counts:?} of {backlog} entries, and not {acked:?}",
            self.receiver.name()
        );
        cause.filter(|_| entry_counts.values().sum::<usize>() >= backlog)
    }
}
