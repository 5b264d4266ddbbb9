//! The acknowledgements of a partition that wait to be sent.

use hulse_client_core::MessageId as AckId;
use hulse_model::Position;
use std::collections::VecDeque;

/// Entries beyond a gap that are remembered. Older ones are acknowledged when the gap closes.
const BEYOND_GAP_MAX: usize = 16 * 1024;

#[derive(Default)]
pub(super) struct Acks {
    individual: Vec<AckId>,
    cumulative: Option<AckId>,
    /// The entries that were opened while an earlier one was undelivered, each with the position
    /// of its message.
    beyond_gap: VecDeque<(Position, Position)>,
}

impl Acks {
    pub fn len(&self) -> usize {
        self.individual.len() + usize::from(self.cumulative.is_some())
    }

    pub fn add(&mut self, ids: impl Iterator<Item = AckId>) {
        self.individual.extend(ids);
    }

    /// Acknowledges the delivered messages up to `id`. A cumulative ack must end before `gap`, the
    /// first entry that was not delivered, so those after it are acknowledged one by one.
    pub fn add_cumulative(&mut self, id: AckId, gap: Option<Position>) {
        let is_whole = id.batch.is_none_or(|(index, size)| index + 1 == size);
        let last = match is_whole {
            true => id.position,
            false => id.position.before(),
        };
        while let Some((_, entry)) = (self.beyond_gap).pop_front_if(|(message, _)| *message <= last)
        {
            self.individual.extend(gap.map(|_| whole_entry(entry)));
        }
        let id = gap.map_or(id, |gap| whole_entry(gap.before()));
        self.cumulative = self.cumulative.max(Some(id));
    }

    pub fn record_beyond_gap(
        &mut self,
        message: Position,
        entries: impl Iterator<Item = Position>,
    ) {
        self.beyond_gap
            .extend(entries.map(|entry| (message, entry)));
        let excess = self.beyond_gap.len().saturating_sub(BEYOND_GAP_MAX);
        self.beyond_gap.drain(..excess);
    }

    pub fn forget_gap(&mut self) {
        self.beyond_gap.clear();
    }

    /// The individual acks and the cumulative one.
    pub fn take(&mut self) -> (Vec<AckId>, Option<AckId>) {
        (std::mem::take(&mut self.individual), self.cumulative.take())
    }
}

pub(super) fn whole_entry(position: Position) -> AckId {
    AckId {
        position,
        batch: None,
    }
}
