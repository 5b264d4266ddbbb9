//! Translates recorded message ids into those of the replay.

use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::{BaseCommand, MessageIdData};
use std::collections::BTreeMap;

/// Maximum number of ids. Beyond it the earliest are forgotten.
const IDS_MAX: usize = 1_000_000;

/// A ledger id and an entry id.
type Position = (u64, u64);

#[derive(Default)]
pub struct Ids(BTreeMap<Position, Position>);

fn position(id: &MessageIdData) -> Position {
    (id.ledger_id(), id.entry_id())
}

/// Whether the id names an entry, and not the earliest or latest position or a dropped message.
pub fn is_entry(id: &MessageIdData) -> bool {
    id.ledger_id() < i64::MAX.unsigned_abs() && id.entry_id() < i64::MAX.unsigned_abs()
}

impl Ids {
    /// Learns from a receipt or a delivery, and its counterpart.
    pub fn learn(&mut self, recorded: &BaseCommand, replayed: &BaseCommand) {
        let position_in = |command: &BaseCommand| match &command.cmd {
            Some(Cmd::SendReceipt(receipt)) => receipt
                .message_id
                .as_ref()
                .filter(|id| is_entry(id))
                .map(position),
            Some(Cmd::Message(message)) => message.message_id.as_ref().map(position),
            _ => None,
        };
        self.0
            .extend(position_in(recorded).zip(position_in(replayed)));
        if self.0.len() > IDS_MAX {
            self.0.pop_first();
        }
    }

    /// Returns whether the id is known.
    pub fn translate(&self, id: &mut MessageIdData) -> bool {
        if let Some(first) = &mut id.first_chunk_message_id {
            self.translate(first);
        }
        self.translate_with_offset(id, 0)
    }

    /// Translates an id by way of the entry that is `offset` after it.
    fn translate_with_offset(&self, id: &mut MessageIdData, offset: u64) -> bool {
        let found = self
            .0
            .get(&(id.ledger_id(), id.entry_id().wrapping_add(offset)));
        if let Some((ledger, entry)) = found {
            (id.ledger_id, id.entry_id) = (Some(*ledger), Some(entry.wrapping_sub(offset)));
        }
        found.is_some()
    }

    /// Translates a client's command. Returns false if it must not be sent: on another broker, an
    /// unknown id in an acknowledgement could name an unrelated message.
    pub fn translate_request(&self, command: &mut BaseCommand) -> bool {
        // Clients also name the position before an entry.
        let at_or_before =
            |id: &mut MessageIdData| self.translate(id) || self.translate_with_offset(id, 1);
        match &mut command.cmd {
            Some(Cmd::Ack(ack)) if !ack.message_id.is_empty() => {
                match ack.ack_type() {
                    AckType::Individual => ack.message_id.retain_mut(|id| self.translate(id)),
                    AckType::Cumulative => ack.message_id.retain_mut(at_or_before),
                }
                return !ack.message_id.is_empty();
            }
            Some(Cmd::RedeliverUnacknowledgedMessages(redeliver)) => {
                for id in &mut redeliver.message_ids {
                    self.translate(id);
                }
            }
            Some(Cmd::Seek(seek)) => {
                let is_usable = |id: &mut MessageIdData| {
                    at_or_before(id) || id.ledger_id() >= i64::MAX.unsigned_abs()
                };
                return seek.message_id.as_mut().is_none_or(is_usable);
            }
            Some(Cmd::Subscribe(subscribe)) => {
                if let Some(id) = &mut subscribe.start_message_id {
                    at_or_before(id);
                }
            }
            _ => {}
        }
        true
    }
}
