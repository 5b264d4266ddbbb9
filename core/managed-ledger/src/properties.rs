//! Topic properties, stored in the ledger list's node.
//!
//! They are written with the list by compare-and-set, one write at a time. Changes that arrive
//! during a write go into the next one.

use crate::context::Effect;
use crate::formats::compacted;
use crate::state_machine::{ManagedLedger, Phase};
use crate::{buckets, deletion, dropped_ledgers};
use hulse_events::log::OpId;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;

/// How far properties may take the ledger list over its limit, so that a full list still accepts
/// small changes such as a producer epoch.
const TOLERANCE_BYTES: isize = 64 * 1024;

/// Whether only the log itself may write this key. Other keys with the same prefix belong to the
/// topic.
pub(crate) fn is_reserved(key: &str) -> bool {
    [
        deletion::PROPERTY,
        buckets::PROPERTY,
        compacted::COMPACTED,
        compacted::COMPACTING,
        compacted::LAST_TOMBSTONE,
        dropped_ledgers::PROPERTY,
        crate::formats::references::PARTITIONS_PROPERTY,
        crate::open::restored::PROPERTY,
        crate::offload::strays::PROPERTY,
    ]
    .contains(&key)
}

/// Property changes that are not yet stored.
#[derive(Debug, Default)]
pub(crate) struct PropertyWrites {
    /// Applied to the in-memory list, but not part of any write yet.
    queued: Vec<OpId>,
    /// Part of the write in flight.
    writing: Vec<OpId>,
}

impl PropertyWrites {
    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Records that a list write with all queued changes has started.
    pub(crate) fn on_write_started(&mut self) {
        self.writing.append(&mut self.queued);
    }
}

impl ManagedLedger {
    pub(crate) fn set_properties(
        &mut self,
        now: Now,
        op_id: OpId,
        changes: Vec<(String, Option<String>)>,
        effects: &mut Vec<Effect>,
    ) {
        if !matches!(self.phase, Phase::Open) {
            let result = Err(LogError::Io(format!(
                "the log of {} is not open",
                self.topic
            )));
            return effects.push(Effect::Reply(LogReply::PropertiesSet { op_id, result }));
        }
        if let Some((key, _)) = changes.iter().find(|(key, _)| is_reserved(key)) {
            let result = Err(LogError::Io(format!("property {key} is reserved")));
            return effects.push(Effect::Reply(LogReply::PropertiesSet { op_id, result }));
        }
        // A generous estimate of each property's encoded size.
        let added = changes
            .iter()
            .filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len() + 16));
        if let Err(error) =
            self.check_list_size(TOLERANCE_BYTES.saturating_sub_unsigned(added.sum()))
        {
            let result = Err(error);
            return effects.push(Effect::Reply(LogReply::PropertiesSet { op_id, result }));
        }
        let stored = &mut self.list.properties;
        for (key, value) in changes {
            let known = stored.iter().position(|(known, _)| *known == key);
            match (known, value) {
                (Some(at), None) => drop(stored.remove(at)),
                (Some(at), Some(value)) => {
                    if let Some((_, stored)) = stored.get_mut(at) {
                        *stored = value;
                    }
                }
                (None, None) => {}
                (None, Some(value)) => stored.push((key, value)),
            }
        }
        self.properties.queued.push(op_id);
        self.advance(now, effects);
    }

    /// Confirms the changes included in the completed list write.
    pub(crate) fn on_properties_stored(&mut self, effects: &mut Vec<Effect>) {
        for op_id in self.properties.writing.drain(..) {
            effects.push(Effect::Reply(LogReply::PropertiesSet {
                op_id,
                result: Ok(()),
            }));
        }
    }

    /// Fails pending changes. They may still be stored: they stay in the list, which is written
    /// again when storage recovers.
    pub(crate) fn fail_properties(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        let properties = &mut self.properties;
        if properties.has_queued() {
            self.list_dirty = true;
        }
        for op_id in properties
            .writing
            .drain(..)
            .chain(properties.queued.drain(..))
        {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::PropertiesSet { op_id, result }));
        }
    }
}
