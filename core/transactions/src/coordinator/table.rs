//! The stored state of a coordinator, and its limits.
//!
//! A record is a list of changes. A snapshot starts with change 0:
//!
//! ```text
//! byte 0, number next sequence, the finished outcomes
//! byte 1, txn id, optional text owner, number opened at, number timeout    begin
//! byte 2, txn id, text topic, optional text subscription                   add
//! byte 3, txn id, byte outcome                                             decide
//! byte 4, txn id, number time                                              finish
//! ```

use super::outcomes::{Outcomes, put_optional, put_outcome, read_optional, read_outcome};
use bytes::{BufMut, BytesMut};
use hulse_checkpoint::RecordNumber;
use hulse_cursor::CursorError;
use hulse_cursor::codec::{Reader, put_number, put_text, put_txn_id};
use hulse_events::transactions::{Actor, Outcome, Participant, TxnId, TxnInfo};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::{TopicName, WallTime};
use std::collections::{BTreeMap, BTreeSet};

/// The most transactions that are open, or whose commit a topic has yet to store.
const TRANSACTIONS_MAX: usize = 100_000;
const PARTICIPANTS_MAX: usize = 10_000;
/// The most memory for the participants of all transactions.
const PARTICIPANTS_MIB_MAX: usize = 64;
/// Limits how much further a load puts the ids ahead of a clock that is behind them.
const SEQUENCE_GAP_MS_MAX: u64 = 10_000;

pub(super) enum Change {
    Begin(TxnInfo),
    Add(Participant),
    Decide(Outcome),
    Finish(WallTime),
}

#[derive(Debug)]
pub(super) struct Transaction {
    pub info: TxnInfo,
    pub outcome: Option<Outcome>,
    /// The record that has its last change.
    pub record: RecordNumber,
    /// Each with the record that has it.
    participants: BTreeMap<Participant, RecordNumber>,
    /// How the client has named topics, for reports. They are not stored.
    pub short_names: BTreeMap<TopicName, String>,
}

impl Transaction {
    /// The record that registered the topic or one of its subscriptions.
    pub fn registration(&self, topic: &TopicName) -> Option<RecordNumber> {
        let ((found, _), record) = self.participants.range((topic.clone(), None)..).next()?;
        (found == topic).then_some(*record)
    }

    pub fn participants(&self) -> impl Iterator<Item = &Participant> {
        self.participants.keys()
    }

    pub fn topics(&self) -> Vec<&TopicName> {
        let mut topics = Vec::from_iter(self.participants.keys().map(|(topic, _)| topic));
        topics.dedup();
        topics
    }

    /// Those of a topic's subscriptions that are participants.
    pub fn subscriptions_of(&self, topic: &TopicName) -> Vec<String> {
        self.participants
            .range((topic.clone(), None)..)
            .map(|(participant, _)| participant)
            .take_while(|(own_topic, _)| own_topic == topic)
            .filter_map(|(_, subscription)| subscription.clone())
            .collect()
    }
}

#[derive(Debug, Default)]
pub(super) struct Table {
    next_sequence: u64,
    has_begun_any: bool,
    unfinished: BTreeMap<TxnId, Transaction>,
    /// The open transactions.
    deadlines: BTreeSet<(u64, TxnId)>,
    finished: Outcomes,
    participant_bytes: usize,
    /// The changes since the last record.
    delta: BytesMut,
}

fn deadline(info: &TxnInfo) -> u64 {
    info.opened_at.0.saturating_add(info.timeout_ms)
}

fn size((topic, subscription): &Participant) -> usize {
    128 + topic.as_str().len() + subscription.as_ref().map_or(0, String::len)
}

fn refuse<T>(text: String) -> Result<T, BrokerError> {
    Err(BrokerError::new(ErrorCode::NotAllowedError, text))
}

impl Table {
    pub fn starting_at(next_sequence: u64) -> Table {
        Table {
            next_sequence,
            ..Table::default()
        }
    }

    pub fn get(&self, id: TxnId) -> Option<&Transaction> {
        self.unfinished.get(&id)
    }

    pub fn keep_short_names(&mut self, id: TxnId, names: Vec<String>) {
        if let Some(found) = self.unfinished.get_mut(&id) {
            let pairs = names
                .into_iter()
                .filter_map(|it| Some((TopicName::parse(&it).ok()?, it)));
            found.short_names.extend(pairs);
        }
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (TxnId, &Transaction)> {
        self.unfinished.iter().map(|(id, found)| (*id, found))
    }

    /// The owner of a transaction, and its outcome if it has one.
    pub fn find(&self, id: TxnId) -> Option<(&Option<String>, Option<Outcome>)> {
        let finished = || {
            self.finished
                .get(id.sequence)
                .map(|(owner, outcome)| (owner, Some(*outcome)))
        };
        self.get(id)
            .map(|it| (&it.info.owner, it.outcome))
            .or_else(finished)
    }

    /// `None` while the transaction is open. Another role's is not found.
    pub fn outcome(&self, id: TxnId, actor: &Actor) -> Result<Option<Outcome>, BrokerError> {
        match self.find(id) {
            Some((owner, outcome)) if actor.may_use(owner.as_deref()) => Ok(outcome),
            _ => {
                let text = format!("Transaction {id} was not found, or belongs to another role");
                Err(BrokerError::new(ErrorCode::TransactionNotFound, text))
            }
        }
    }

    pub fn open_count_and_next_sequence(&self) -> (u64, u64) {
        (self.deadlines.len() as u64, self.next_sequence)
    }

    pub fn first_expired(&self, now: WallTime) -> Option<TxnId> {
        self.deadlines
            .first()
            .and_then(|(at, id)| (*at <= now.0).then_some(*id))
    }

    /// The first after loading depends on the time, so that a coordinator that was restored from a
    /// backup does not repeat the ids that followed that backup.
    pub fn next_sequence(&mut self, now: WallTime) -> u64 {
        if std::mem::replace(&mut self.has_begun_any, true) {
            return self.next_sequence;
        }
        let now_us = now.0.saturating_mul(1000);
        if now_us >= self.next_sequence {
            return now_us;
        }
        // The clock was set back. Without a gap, each load of the same state would give the same id.
        let behind_ms = (self.next_sequence - now_us) / 1000;
        let gap = behind_ms % SEQUENCE_GAP_MS_MAX * 1000;
        self.next_sequence.saturating_add(gap)
    }

    pub fn check_room_to_begin(&self, open_max: usize) -> Result<(), BrokerError> {
        if open_max > 0 && self.deadlines.len() >= open_max {
            return refuse(format!(
                "The coordinator has {open_max} open transactions (maxActiveTransactionsPerCoordinator)"
            ));
        }
        if self.unfinished.len() >= TRANSACTIONS_MAX {
            return refuse(format!(
                "The coordinator has {TRANSACTIONS_MAX} unfinished transactions, which is its limit"
            ));
        }
        Ok(())
    }

    /// Those that the transaction does not have yet, if there is room for all of them.
    pub fn new_participants(
        &self,
        id: TxnId,
        participants: Vec<Participant>,
    ) -> Result<BTreeSet<Participant>, BrokerError> {
        let known = self.get(id).map(|found| &found.participants);
        let mut new = BTreeSet::from_iter(participants);
        new.retain(|one| known.is_some_and(|known| !known.contains_key(one)));
        if known.map_or(0, BTreeMap::len) + new.len() > PARTICIPANTS_MAX {
            return refuse(format!(
                "A transaction may have {PARTICIPANTS_MAX} partitions and subscriptions"
            ));
        }
        if self.participant_bytes + new.iter().map(size).sum::<usize>() > PARTICIPANTS_MIB_MAX << 20
        {
            return refuse(format!(
                "The participants of the coordinator's transactions exceed {PARTICIPANTS_MIB_MAX} MiB"
            ));
        }
        Ok(new)
    }

    /// Makes a change that will be stored in `record`.
    pub fn change(&mut self, id: TxnId, change: Change, record: RecordNumber) {
        change.encode(id, &mut self.delta);
        self.apply(id, change, record);
    }

    /// `None` if the change does not fit the state.
    fn apply(&mut self, id: TxnId, change: Change, record: RecordNumber) -> Option<()> {
        match change {
            Change::Begin(info) => {
                self.next_sequence = self.next_sequence.max(id.sequence.checked_add(1)?);
                let std::collections::btree_map::Entry::Vacant(slot) = self.unfinished.entry(id)
                else {
                    return None;
                };
                self.deadlines.insert((deadline(&info), id));
                slot.insert(Transaction {
                    info,
                    outcome: None,
                    record,
                    participants: BTreeMap::new(),
                    short_names: BTreeMap::new(),
                });
            }
            Change::Add(participant) => {
                let found = self.unfinished.get_mut(&id)?;
                self.participant_bytes += size(&participant);
                found.participants.insert(participant, record);
                found.record = record;
            }
            Change::Decide(outcome) => {
                let found = self.unfinished.get_mut(&id)?;
                self.deadlines.remove(&(deadline(&found.info), id));
                (found.outcome, found.record) = (Some(outcome), record);
            }
            Change::Finish(at) => {
                let outcome = self.get(id)?.outcome?;
                let found = self.unfinished.remove(&id)?;
                self.participant_bytes -= found.participants.keys().map(size).sum::<usize>();
                self.finished
                    .insert(id.sequence, found.info.owner, outcome, at);
            }
        }
        Some(())
    }

    pub fn encode(&mut self, is_snapshot: bool, out: &mut BytesMut) {
        let delta = self.delta.split();
        if !is_snapshot {
            return out.put(delta);
        }
        out.put_u8(0);
        put_number(out, self.next_sequence);
        self.finished.encode(out);
        for (id, found) in self.iter() {
            Change::Begin(found.info.clone()).encode(id, out);
            let adds = found.participants.keys().cloned().map(Change::Add);
            for change in adds.chain(found.outcome.map(Change::Decide)) {
                change.encode(id, out);
            }
        }
    }

    pub fn decode(&mut self, record: &mut Reader<'_>) -> Result<(), CursorError> {
        while !record.is_empty() {
            match record.byte("change")? {
                0 => {
                    self.next_sequence = record.number("sequence")?;
                    self.finished.decode(record)?;
                }
                tag => self
                    .apply(record.txn_id()?, Change::decode(tag, record)?, 0)
                    .ok_or(CursorError::Corrupt("change"))?,
            }
        }
        Ok(())
    }
}

impl Change {
    fn encode(&self, id: TxnId, out: &mut BytesMut) {
        let mut start = |tag| {
            out.put_u8(tag);
            put_txn_id(out, id);
        };
        match self {
            Change::Begin(info) => {
                start(1);
                put_optional(out, info.owner.as_deref());
                put_number(out, info.opened_at.0);
                put_number(out, info.timeout_ms);
            }
            Change::Add((topic, subscription)) => {
                start(2);
                put_text(out, topic.as_str());
                put_optional(out, subscription.as_deref());
            }
            Change::Decide(outcome) => {
                start(3);
                put_outcome(out, *outcome);
            }
            Change::Finish(at) => {
                start(4);
                put_number(out, at.0);
            }
        }
    }

    fn decode(tag: u8, record: &mut Reader<'_>) -> Result<Change, CursorError> {
        Ok(match tag {
            1 => Change::Begin(TxnInfo {
                owner: read_optional(record)?,
                opened_at: WallTime(record.number("time")?),
                timeout_ms: record.number("timeout")?,
            }),
            2 => {
                let topic = TopicName::parse(&record.text("topic")?);
                Change::Add((
                    topic.map_err(|_| CursorError::Corrupt("topic"))?,
                    read_optional(record)?,
                ))
            }
            3 => Change::Decide(read_outcome(record)?),
            4 => Change::Finish(WallTime(record.number("time")?)),
            _ => return Err(CursorError::Corrupt("change")),
        })
    }
}

#[cfg(test)]
mod tests;
