//! Reads the entries that the last snapshot does not count.

use super::sequences::Sequences;
use super::{Deduplication, Kind, State, highest, kind_of};
use crate::Topic;
use crate::turn::{Quest, Turn};
use hulse_events::{LogError, LogRequest, SavedCursor, StoredEntry};
use hulse_model::{Moment, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;

const ENTRIES_AT_ONCE: u32 = 1000;
const BYTES_AT_ONCE: usize = 5 * 1024 * 1024;

impl Topic {
    /// A snapshot that cannot be read counts nothing: then every entry is read.
    pub(super) fn begin_replay(&mut self, saved: &SavedCursor, turn: &mut Turn<'_>) {
        let now = turn.now.moment;
        let found = Sequences::decode(&saved.snapshot, now);
        let (up_to, sequences) = found.unwrap_or_else(|error| {
            turn.report(format!(
                "{}: deduplication: {error}; all entries are read instead",
                self.name
            ));
            (self.extent.start(), Sequences::default())
        });
        self.deduplication.sequences = sequences;
        self.deduplication.snapshots.restored(up_to);
        self.replay_after(up_to, turn);
    }

    pub(super) fn replay_after(&mut self, up_to: Position, turn: &mut Turn<'_>) {
        let next = self.extent.next_valid(up_to).zip(self.extent.last());
        let Some((from, until)) = next.filter(|(from, until)| from <= until) else {
            return self.deduplication_is_ready(turn);
        };
        self.deduplication.state = State::Replaying(up_to);
        let ticket = turn.ticket();
        turn.errands.quests.insert(ticket, Quest::Sequences);
        turn.ask(LogRequest::Read {
            ticket,
            from,
            until,
            entries_max: ENTRIES_AT_ONCE,
            bytes_max: BYTES_AT_ONCE,
        });
    }

    /// Some of them. A damaged one is as if it had not been sent.
    pub(crate) fn sequences_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        turn: &mut Turn<'_>,
    ) {
        let State::Replaying(up_to) = self.deduplication.state else {
            return;
        };
        let entries = match result {
            Ok(entries) => entries,
            Err(error) => {
                let text = format!("entries cannot be read: {error}");
                return self.deduplication_failed(&text, turn);
            }
        };
        for entry in &entries {
            self.deduplication.count(entry, turn.now.moment);
        }
        let read = entries.iter().map(|entry| entry.position);
        let last = read.chain(damaged.iter().copied()).max();
        match last.filter(|last| *last > up_to) {
            Some(last) => self.replay_after(last, turn),
            None => self.deduplication_is_ready(turn),
        }
    }
}

impl Deduplication {
    fn count(&mut self, entry: &StoredEntry, now: Moment) {
        self.snapshots.count(entry.position);
        let headers = EntryHeaders::parse(&entry.body).ok();
        let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
        if let Some(metadata) = metadata.filter(|_| matches!(kind_of(&entry.body), Kind::Whole)) {
            let highest = highest(metadata.sequence_id, metadata.highest_sequence_id);
            let name = metadata.producer_name.into();
            self.sequences.stored(&name, highest, now);
        }
    }
}
