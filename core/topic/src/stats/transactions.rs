//! Answers admins' questions about transactions.

use super::Inspector;
use hulse_events::transaction_reports::{EntryState, TxnQuery, TxnReport};
use hulse_model::WallTime;

impl Inspector<'_> {
    pub(crate) fn report_transactions(&self, query: &TxnQuery, now: WallTime) -> TxnReport {
        self.find_report(query, now).unwrap_or(TxnReport::Nothing)
    }

    fn find_report(&self, query: &TxnQuery, now: WallTime) -> Option<TxnReport> {
        let subscription = query
            .subscription()
            .and_then(|name| self.subscriptions.get(name));
        let (cursor, buffer) = (subscription.map(|it| it.cursor()), self.ledgers.buffer());
        Some(match *query {
            TxnQuery::Unfinished(id) => {
                TxnReport::Unfinished(vec![self.coordinator?.unfinished(id)?])
            }
            TxnQuery::OlderThan(ms) => TxnReport::Unfinished(self.coordinator?.older_than(ms, now)),
            TxnQuery::Outcome(id) => TxnReport::Outcome(self.coordinator?.outcome(id)?),
            TxnQuery::FirstEntry(id) => TxnReport::Position(buffer?.first_entry(id)?),
            TxnQuery::CumulativeAck(_, id) => {
                let ack = cursor?.pending_acks()?.cumulative();
                TxnReport::Position(ack.filter(|(holder, _)| *holder == id)?.1)
            }
            TxnQuery::Acknowledging(_) => {
                TxnReport::Count(cursor?.pending_acks()?.transactions().len())
            }
            TxnQuery::Ack(_, position, index) => TxnReport::Ack(cursor?.ack_state(position, index)),
            TxnQuery::Entry(position) => TxnReport::Entry(match buffer {
                None => EntryState::default(),
                // Whether it was aborted is forgotten with its ledger.
                Some(_) if !self.ledgers.entry_ranges().contains(position) => return None,
                Some(buffer) => buffer.state_of(position),
            }),
        })
    }
}
