//! Tracks cursor changes since the last record was taken.

use std::collections::BTreeSet;

use hulse_model::Position;

use crate::position_set::PositionSet;

/// The changes to write in the next delta.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub mark_delete_moved: bool,
    pub acked: PositionSet,
    pub partial: BTreeSet<Position>,
    pub properties: BTreeSet<String>,
    pub string_properties: BTreeSet<String>,
    /// Already encoded.
    pub pending_acks: Option<Box<bytes::BytesMut>>,
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        !self.mark_delete_moved
            && self.acked.is_empty()
            && self.partial.is_empty()
            && self.properties.is_empty()
            && self.pending_acks.is_none()
            && self.string_properties.is_empty()
    }

    /// Records that the next delta must include the mark-delete position.
    pub fn mark_delete_moved(&mut self, mark_delete: Position) {
        self.mark_delete_moved = true;
        self.prune(mark_delete);
    }

    /// Drops individual acks that the mark-delete position covers.
    pub fn prune(&mut self, mark_delete: Position) {
        self.acked.remove_to(mark_delete);
        while self
            .partial
            .first()
            .is_some_and(|position| *position <= mark_delete)
        {
            self.partial.pop_first();
        }
    }
}
