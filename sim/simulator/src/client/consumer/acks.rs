//! What a library makes of the application's acks: it waits for whole batches, groups them, and drops
//! the deliveries that it takes to be acknowledged.

use crate::client::library::{ConsumerOptions, Library};
use crate::client::receiver::{Received, message_id};
use hulse_pulsar_wire::proto::MessageIdData;
use hulse_reference_model::{Known, Place, Position};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

pub const DUPLICATE_FILTER: Known = Known::exception(
    "DuplicateFilter",
    "A library that groups acks drops whatever comes before its last cumulative ack, and does not acknowledge it again.",
);

const UNFINISHED_BATCH: Known = Known::exception(
    "UnfinishedBatch",
    "Without batch index acks, a library never acknowledges a batch of which a part is hidden or in a transaction.",
);

/// One ACK command.
pub struct Ack {
    pub ids: Vec<MessageIdData>,
    pub messages: Vec<Received>,
    /// Whether it was made for a stale copy.
    pub is_stale: bool,
}

impl Ack {
    /// The ack of exactly these messages, or of all up to the last of them.
    pub fn of(messages: Vec<Received>, is_cumulative: bool) -> Ack {
        let ids = match messages.last() {
            Some(last) if is_cumulative => vec![cumulative_id(last)],
            _ => individual_ids(&messages),
        };
        Ack {
            ids,
            is_stale: messages.last().is_some_and(|last| last.is_stale),
            messages,
        }
    }
}

pub struct AckTracker {
    options: ConsumerOptions,
    /// Messages whose ack waits for the rest of their batch.
    withheld: Vec<Received>,
    group: Option<Ack>,
    due: Option<Instant>,
    /// Cumulative acks have covered everything before this.
    mark: Place,
    has_filtered: bool,
    processed: BTreeSet<Place>,
}

impl AckTracker {
    pub fn new(options: ConsumerOptions) -> AckTracker {
        AckTracker {
            options,
            withheld: Vec::new(),
            group: None,
            due: None,
            mark: Place::default(),
            has_filtered: false,
            processed: BTreeSet::new(),
        }
    }

    pub fn add_individual(&mut self, messages: Vec<Received>) {
        let mut ready = self.group.take().map_or(Vec::new(), |ack| ack.messages);
        for message in messages {
            self.processed.insert(message.delivery.place);
            let size = message.batch_size.unwrap_or(1) as usize;
            if self.options.has_batch_index_acks || size == 1 {
                ready.push(message);
                continue;
            }
            // The acks of two copies of a batch do not add up.
            let (position, arrived_at) = (message.delivery.place.0, message.arrived_at);
            self.withheld.push(message);
            if self
                .withheld
                .iter()
                .filter(|other| other.arrived_at == arrived_at)
                .count()
                == size
            {
                ready.extend(
                    self.withheld
                        .extract_if(.., |other| other.delivery.place.0 == position),
                );
            }
        }
        if !ready.is_empty() {
            self.set_group(Ack::of(ready, false));
        }
    }

    /// `messages` are in the order of the log.
    pub fn add_cumulative(&mut self, messages: Vec<Received>) {
        let Some(last) = messages.last().cloned() else {
            return;
        };
        self.processed
            .extend(messages.iter().map(|message| message.delivery.place));
        self.withheld.extend(messages);
        let ((ledger, entry), index) = last.delivery.place;
        let (id, mark) =
            if self.options.has_batch_index_acks || index + 1 == last.batch_size.unwrap_or(1) {
                (cumulative_id(&last), ((ledger, entry), index + 1))
            } else {
                (
                    message_id((ledger, entry.wrapping_sub(1))),
                    ((ledger, entry), 0),
                )
            };
        if self.filters_duplicates() && mark <= self.mark {
            return;
        }
        self.mark = mark;
        // A stale copy's entry may be lost to a restore, and its ack then covers nothing.
        self.has_filtered &= last.is_stale;
        let mut messages = self.group.take().map_or(Vec::new(), |ack| ack.messages);
        messages.extend(
            self.withheld
                .extract_if(.., |message| message.delivery.place < mark),
        );
        self.set_group(Ack {
            ids: vec![id],
            messages,
            is_stale: last.is_stale,
        });
    }

    fn set_group(&mut self, ack: Ack) {
        self.group = Some(ack);
        self.due
            .get_or_insert(Instant::now() + self.options.ack_group_time.unwrap_or_default());
    }

    /// When the group is to be sent.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    pub fn take_group(&mut self) -> Option<Ack> {
        self.due = None;
        self.group.take()
    }

    fn filters_duplicates(&self) -> bool {
        self.options.ack_group_time.is_some() && !self.options.library.is_careful()
    }

    /// Whether the library drops this delivery.
    pub fn filter(&mut self, place: Place) -> bool {
        if !self.filters_duplicates() {
            return false;
        }
        self.has_filtered |= place < self.mark;
        let mut grouped = self.group.iter().flat_map(|ack| &ack.messages);
        place < self.mark || grouped.any(|message| message.delivery.place == place)
    }

    /// Java filters each chunk by its id, before it joins them.
    pub fn drops_first_chunk_only(&self, message: &Received) -> bool {
        let first = (message.positions[0], 0);
        self.options.library == Library::Java
            && self.filters_duplicates()
            && message.positions.len() > 1
            && first < self.mark
            && self.mark <= message.delivery.place
    }

    /// Whether the application has acknowledged this message outside a transaction.
    pub fn has_processed(&self, place: Place) -> bool {
        self.processed.contains(&place)
    }

    /// The broker rewinds before it gets the group.
    pub fn on_rewind(&mut self) {
        if let Some(group) = &mut self.group {
            group.is_stale = true;
        }
    }

    pub fn on_disconnect(&mut self) {
        self.on_rewind();
        self.withheld.clear();
        // Only Java keeps its group for the next connection.
        if self.options.library != Library::Java {
            self.take_group();
        }
    }

    pub fn on_own_seek(&mut self) {
        self.mark = Place::default();
    }

    /// Why the broker may be waiting for an ack that will not come.
    pub fn stall(&self) -> Option<Known> {
        if self.has_filtered
            || self
                .withheld
                .iter()
                .any(|message| message.delivery.place < self.mark)
        {
            Some(DUPLICATE_FILTER)
        } else if !self.withheld.is_empty() {
            Some(UNFINISHED_BATCH)
        } else {
            None
        }
    }
}

fn cumulative_id(last: &Received) -> MessageIdData {
    let (position, index) = last.delivery.place;
    batch_id(position, last.batch_size, |other| other <= index)
}

/// One id for each entry.
fn individual_ids(messages: &[Received]) -> Vec<MessageIdData> {
    // Chunks that came under one id are named once each.
    let mut entries = BTreeMap::<(Position, usize), (Option<u32>, Vec<u32>)>::new();
    for message in messages {
        for (chunk, position) in message.positions.iter().enumerate() {
            let (_, indexes) = entries
                .entry((*position, chunk))
                .or_insert((message.batch_size, Vec::new()));
            indexes.push(message.delivery.place.1);
        }
    }
    let mut ids = Vec::new();
    for ((position, _), (size, indexes)) in entries {
        ids.push(batch_id(position, size, |index| indexes.contains(&index)));
    }
    ids
}

/// The id of an entry, with a bit for each message of a batch that this does not acknowledge.
fn batch_id(
    position: Position,
    batch_size: Option<u32>,
    is_acked: impl Fn(u32) -> bool,
) -> MessageIdData {
    let mut id = message_id(position);
    for index in (0..batch_size.unwrap_or(0)).filter(|it| !is_acked(*it)) {
        id.ack_set.resize(index as usize / 64 + 1, 0);
        id.ack_set[index as usize / 64] |= 1 << (index % 64);
    }
    // Without it, an ack of a whole batch would pass for the Go client's ack of the last message.
    id.batch_size = batch_size.map(u32::cast_signed);
    id
}
