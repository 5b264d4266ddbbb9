//! The list of a managed ledger's ledgers: the value of `/managed-ledgers/<persistence name>`,
//! Pulsar's `ManagedLedgerInfo`.

use super::compacted::COMPACTED;
use super::offloaded_copy::{ObsoleteCopy, OffloadedCopy};
use super::proto::managed_ledger_info::LedgerInfo;
use super::proto::{KeyValue, ManagedLedgerInfo, NestedPositionInfo};
use super::{FormatError, compressed};
use crate::properties::is_reserved;
use bytes::Bytes;
use hulse_model::Position;
use prost::Message;

/// The ledger property that holds the message count. Pulsar preserves unknown properties.
const MESSAGES: &str = "hulse.messages";

/// The ledger property that holds the number of auxiliary entries, unless that is 0.
const AUXILIARY: &str = "hulse.auxiliary";

/// The ledger property that holds the latest delivery time, in Unix milliseconds.
const DELAYED_UNTIL: &str = "hulse.delayed-until";

/// The prefix of list properties that have no value and name a feature which a reader must support.
/// The first release rejects any property without a value, so it refuses such a list too.
const REQUIRES: &str = "hulse.requires.";

/// The list has offloaded copies. A broker that ignored them would miss entries and leak objects.
const REQUIRES_OFFLOAD: &str = "hulse.requires.offload";

/// The list has a compacted ledger. A broker that ignored it would serve tables without their keys.
const REQUIRES_COMPACTION: &str = "hulse.requires.compaction";

/// Entries may have broker entry metadata. A broker that ignored it would send it to clients that
/// cannot read it.
const REQUIRES_ENTRY_METADATA: &str = "hulse.requires.entry-metadata";

/// The cluster was Apache Pulsar's. Its brokers cannot parse any property without a value, and older
/// versions of Hulse would ignore the takeover's hold.
const REQUIRES_TAKEOVER: &str = "hulse.requires.takeover";

/// A label names this many empty ledgers. Their own labels name earlier ones.
const EMPTY_LEDGERS_MAX: usize = 4;

/// One ledger of the list.
#[derive(Clone, Debug, PartialEq)]
pub struct ListedLedger {
    /// The ledger id.
    pub ledger: i64,
    /// Number of entries; 0 while it is open.
    pub entries: i64,
    /// Sum of body bytes; 0 while it is open.
    pub size: i64,
    /// When it was sealed, milliseconds since 1970; 0 while it is open.
    pub closed_at_ms: i64,
    /// Total messages in the ledger (a Hulse property); `None` if its writer did not seal it.
    pub messages: Option<u64>,
    /// How many of `messages` are markers, or chunks before the last (a Hulse property).
    pub auxiliary_entries: u64,
    /// The latest delivery time of any entry (a Hulse property); `None` if no entry is delayed or
    /// the writer did not seal the ledger.
    pub delayed_until_ms: Option<u64>,
    /// The opening of the log that wrote it; `None` if Pulsar or an older version wrote the list.
    pub opening_id: Option<u64>,
    /// The copy in an object store, complete or not.
    pub copy: Option<Box<OffloadedCopy>>,
    /// The other stored fields, preserved unchanged, if there are any.
    rest: Option<Box<LedgerInfo>>,
}

/// The ledger list and the other contents of its node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LedgerList {
    /// The ledgers, by ascending id.
    pub ledgers: Vec<ListedLedger>,
    /// Set when the topic was terminated: its last position.
    pub terminated: Option<Position>,
    /// Properties of the topic.
    pub properties: Vec<(String, String)>,
    /// The owner that last opened the log in a cluster.
    pub owner: Option<String>,
    /// The highest id as of the last trim. Stored only if no listed ledger has reached it.
    pub highest_removed: Option<i64>,
    /// The last sealed entry as of the last trim. Stored only if no listed ledger has it.
    pub last_removed: Option<Position>,
    /// The latest ledgers that were dropped without a confirmed entry, for the next ledger's label.
    pub empty_ledgers: Vec<i64>,
    /// Offloaded copies whose objects are to be deleted.
    pub obsolete_copies: Vec<ObsoleteCopy>,
    /// When the log was created, milliseconds since 1970; 0 if that is unknown.
    pub created_ms: u64,
    /// When the last entry was stored; 0 if that is unknown.
    pub last_stored_ms: u64,
    /// Set if entries may have broker entry metadata: the index that follows the sealed ledgers.
    pub next_index: Option<u64>,
    /// Apache Pulsar's brokers must not open the log.
    pub excludes_pulsar: bool,
}

impl ListedLedger {
    /// A newly created ledger.
    #[must_use]
    pub fn open(ledger: i64) -> ListedLedger {
        ListedLedger {
            ledger,
            entries: 0,
            size: 0,
            closed_at_ms: 0,
            messages: None,
            auxiliary_entries: 0,
            delayed_until_ms: None,
            opening_id: None,
            copy: None,
            rest: None,
        }
    }

    /// The last entry id, or -1 if the ledger is empty.
    #[must_use]
    pub fn last_entry(&self) -> i64 {
        self.entries - 1
    }

    /// The offloaded copy, if it is complete.
    #[must_use]
    pub fn complete_copy(&self) -> Option<&OffloadedCopy> {
        self.copy.as_deref().filter(|copy| copy.is_complete)
    }

    /// Whether the ledger has a complete copy in an object store.
    #[must_use]
    pub fn is_offloaded(&self) -> bool {
        self.complete_copy().is_some()
    }

    /// Whether a Java broker has completed a copy in an object store.
    pub(super) fn is_offloaded_by_pulsar(&self) -> bool {
        let context = self
            .rest
            .as_ref()
            .and_then(|it| it.offload_context.as_ref());
        context.is_some_and(|it| it.complete())
    }

    /// Whether the ledger is in the ledger store.
    #[must_use]
    pub fn is_local(&self) -> bool {
        !self.copy.as_ref().is_some_and(|copy| copy.is_local_deleted)
    }
}

impl LedgerList {
    /// Reads a stored list.
    pub fn decode(value: &Bytes) -> Result<LedgerList, FormatError> {
        let info = ManagedLedgerInfo::decode(compressed::body(value)?);
        LedgerList::from_message(
            info.map_err(|error| FormatError::Unreadable("ManagedLedgerInfo", error.to_string()))?,
            false,
        )
    }

    /// With `has_copies`, offloaded copies are read even if the list does not require that.
    pub fn from_message(
        mut info: ManagedLedgerInfo,
        mut has_copies: bool,
    ) -> Result<LedgerList, FormatError> {
        has_copies |= take_requirement(&mut info.properties, REQUIRES_OFFLOAD);
        let excludes_pulsar = take_requirement(&mut info.properties, REQUIRES_TAKEOVER);
        take_requirement(&mut info.properties, REQUIRES_COMPACTION);
        take_requirement(&mut info.properties, REQUIRES_ENTRY_METADATA);
        let mut ledgers: Vec<ListedLedger> = Vec::with_capacity(info.ledger_info.len());
        for listed in info.ledger_info {
            let mut ledger = read_ledger(listed)?;
            if let Some(rest) = &mut ledger.rest
                && let Some(context) = rest.offload_context.take_if(|_| has_copies)
            {
                ledger.copy = Some(Box::new(OffloadedCopy::decode(context)?));
            }
            if ledgers
                .last()
                .is_some_and(|before| before.ledger >= ledger.ledger)
            {
                return invalid(format!(
                    "ledger {} is not in ascending order",
                    ledger.ledger
                ));
            }
            ledgers.push(ledger);
        }
        let terminated = info.terminated_position.map(read_position).transpose()?;
        let properties = info
            .properties
            .into_iter()
            .map(read_property)
            .collect::<Result<_, _>>()?;
        Ok(LedgerList {
            ledgers,
            terminated,
            properties,
            owner: info.hulse_owner,
            created_ms: info.hulse_created.unwrap_or(0),
            last_stored_ms: info.hulse_last_stored.unwrap_or(0),
            next_index: info.hulse_next_index,
            empty_ledgers: info.hulse_empty_ledgers,
            excludes_pulsar,
            highest_removed: info.hulse_highest_ledger_id,
            last_removed: info.hulse_last_entry.and_then(|it| read_position(it).ok()),
            obsolete_copies: (info.hulse_obsolete_copies.into_iter())
                .map(ObsoleteCopy::decode)
                .collect::<Result<_, _>>()?,
        })
    }

    /// The highest id that a ledger with entries has had, listed or not. A new ledger needs a higher
    /// one.
    #[must_use]
    pub fn highest_ledger(&self) -> Option<i64> {
        self.last_ledger().max(self.highest_removed)
    }

    /// Removes a ledger that has no confirmed entry.
    pub(crate) fn remove_empty(&mut self, ledger: i64) {
        self.ledgers.retain(|listed| listed.ledger != ledger);
        self.empty_ledgers.push(ledger);
        let surplus = self.empty_ledgers.len().saturating_sub(EMPTY_LEDGERS_MAX);
        self.empty_ledgers.drain(..surplus);
    }

    /// Call before ledgers with entries are removed.
    pub fn remember_highest(&mut self) {
        self.highest_removed = self.highest_ledger();
        self.last_removed = self.last_removed.max(self.last_sealed_entry());
    }

    /// The last entry of the ledgers that are not open.
    #[must_use]
    pub fn last_sealed_entry(&self) -> Option<Position> {
        let last = self.ledgers.iter().rfind(|it| it.entries > 0)?;
        Some(Position::new(last.ledger, last.last_entry()))
    }

    fn last_ledger(&self) -> Option<i64> {
        self.ledgers.last().map(|listed| listed.ledger)
    }

    /// Whether the list refers to any ledger, including those awaiting deletion.
    #[must_use]
    pub fn references_ledgers(&self) -> bool {
        let mut own = self.properties.iter().map(|(key, _)| key);
        !self.ledgers.is_empty() || own.any(|key| is_reserved(key)) || self.has_copies()
    }

    /// Whether the list refers to any object in an object store.
    #[must_use]
    pub fn has_copies(&self) -> bool {
        !self.obsolete_copies.is_empty() || self.ledgers.iter().any(|one| one.copy.is_some())
    }

    pub(crate) fn has_incomplete_copies(&self) -> bool {
        let mut copies = self.ledgers.iter().filter_map(|one| one.copy.as_ref());
        copies.any(|copy| !copy.is_complete)
    }

    /// Encodes the list as Pulsar does, uncompressed.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.to_message().encode_to_vec().into()
    }

    /// The message that [`Self::encode`] encodes.
    #[must_use]
    pub fn to_message(&self) -> ManagedLedgerInfo {
        let mut info = ManagedLedgerInfo {
            ledger_info: self.ledgers.iter().map(write_ledger).collect(),
            terminated_position: self.terminated.map(write_position),
            hulse_last_entry: (self.last_removed)
                .filter(|_| self.last_removed > self.last_sealed_entry())
                .map(write_position),
            properties: self.properties.iter().map(write_property).collect(),
            hulse_owner: self.owner.clone(),
            hulse_created: Some(self.created_ms).filter(|it| *it > 0),
            hulse_last_stored: Some(self.last_stored_ms).filter(|it| *it > 0),
            hulse_next_index: self.next_index,
            hulse_empty_ledgers: self.empty_ledgers.clone(),
            hulse_obsolete_copies: (self.obsolete_copies.iter().map(ObsoleteCopy::encode))
                .collect(),
            hulse_highest_ledger_id: self
                .highest_removed
                .filter(|_| self.highest_removed > self.last_ledger()),
        };
        info.properties
            .extend(self.has_copies().then(|| requirement(REQUIRES_OFFLOAD)));
        let is_compacted = self.properties.iter().any(|(key, _)| key == COMPACTED);
        info.properties
            .extend(is_compacted.then(|| requirement(REQUIRES_COMPACTION)));
        info.properties.extend(
            self.next_index
                .map(|_| requirement(REQUIRES_ENTRY_METADATA)),
        );
        info.properties
            .extend(self.excludes_pulsar.then(|| requirement(REQUIRES_TAKEOVER)));
        info
    }
}

fn read_ledger(mut info: LedgerInfo) -> Result<ListedLedger, FormatError> {
    let Some(ledger) = info.ledger_id else {
        return invalid("a ledger without an id is listed".to_owned());
    };
    let (entries, size) = (info.entries.unwrap_or(0), info.size.unwrap_or(0));
    let closed_at_ms = info.timestamp.unwrap_or(0);
    if ledger < 0 || entries < 0 || size < 0 {
        return invalid(format!(
            "ledger {ledger} is listed with {entries} entries and {size} bytes"
        ));
    }
    let messages = take_number(&mut info.properties, MESSAGES);
    let auxiliary_entries = take_number(&mut info.properties, AUXILIARY).unwrap_or(0);
    let delayed_until_ms = take_number(&mut info.properties, DELAYED_UNTIL);
    Ok(ListedLedger {
        ledger,
        entries,
        size,
        closed_at_ms,
        messages,
        auxiliary_entries,
        delayed_until_ms,
        opening_id: info.hulse_opening_id.take(),
        copy: None,
        rest: (!info.properties.is_empty() || info.offload_context.is_some())
            .then(|| Box::new(info)),
    })
}

fn requirement(name: &str) -> KeyValue {
    KeyValue {
        key: Some(name.to_owned()),
        value: None,
    }
}

/// Removes a requirement and returns whether it was there.
fn take_requirement(properties: &mut Vec<KeyValue>, name: &str) -> bool {
    let is_named = |pair: &KeyValue| pair.key() == name && pair.value.is_none();
    let found = properties.iter().position(is_named);
    found.map(|at| properties.remove(at)).is_some()
}

/// Removes a numeric property and returns its value.
fn take_number(properties: &mut Vec<KeyValue>, name: &str) -> Option<u64> {
    let has_name = |pair: &KeyValue| pair.key.as_deref() == Some(name);
    let found = properties.iter().position(has_name)?;
    properties.remove(found).value?.parse().ok()
}

/// An open ledger is written with its id and a zero time of closing only, as Pulsar does.
fn write_ledger(listed: &ListedLedger) -> LedgerInfo {
    let rest = listed.rest.as_deref().cloned().unwrap_or_default();
    let mut properties = rest.properties;
    let has_auxiliary = listed.messages.is_some() && listed.auxiliary_entries > 0;
    let own = [
        (MESSAGES, listed.messages),
        (AUXILIARY, has_auxiliary.then_some(listed.auxiliary_entries)),
        (DELAYED_UNTIL, listed.delayed_until_ms),
    ];
    for (name, value) in own {
        let value = value.map(|value| write_property(&(name.to_owned(), value.to_string())));
        properties.extend(value);
    }
    LedgerInfo {
        properties,
        ledger_id: Some(listed.ledger),
        entries: (listed.entries > 0).then_some(listed.entries),
        size: (listed.entries > 0).then_some(listed.size),
        timestamp: Some(listed.closed_at_ms),
        hulse_opening_id: listed.opening_id,
        offload_context: match &listed.copy {
            Some(copy) => Some(copy.encode()),
            None => rest.offload_context,
        },
    }
}

fn read_position(info: NestedPositionInfo) -> Result<Position, FormatError> {
    match (info.ledger_id, info.entry_id) {
        (Some(ledger), Some(entry)) => Ok(Position::new(ledger, entry)),
        _ => invalid("the terminated position is incomplete".to_owned()),
    }
}

fn write_position(position: Position) -> NestedPositionInfo {
    NestedPositionInfo {
        ledger_id: Some(position.ledger),
        entry_id: Some(position.entry),
    }
}

fn read_property(pair: KeyValue) -> Result<(String, String), FormatError> {
    match (pair.key, pair.value) {
        (Some(key), Some(value)) => Ok((key, value)),
        (Some(key), None) if key.starts_with(REQUIRES) => invalid(format!(
            "a newer version of Hulse wrote it ({key}); start that version"
        )),
        _ => invalid("a property lacks its key or value".to_owned()),
    }
}

fn write_property((key, value): &(String, String)) -> KeyValue {
    KeyValue {
        key: Some(key.clone()),
        value: Some(value.clone()),
    }
}

fn invalid<T>(text: String) -> Result<T, FormatError> {
    Err(FormatError::Invalid(text))
}
