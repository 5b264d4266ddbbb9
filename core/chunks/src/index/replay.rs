//! Loads the index: its snapshot, and then the entries after it.

use super::{ChunkIndex, Host};
use crate::chunk::Chunk;
use crate::format;
use crate::journal::{Journal, RETRY_AFTER};
use crate::message::State;
use crate::reading::Reading;
use hulse_cursor::EntryRanges;
use hulse_events::{LogError, SavedCursor, StoredEntry};
use hulse_model::Position;

impl ChunkIndex {
    /// Restores the snapshot; [`Self::drive`] replays the entries after it. An unreadable index
    /// starts again at the end of the log. The compacted ledger stands for the entries up to `horizon`.
    pub fn restore(
        saved: &SavedCursor,
        ranges: &EntryRanges,
        horizon: Position,
        host: &mut impl Host,
    ) -> ChunkIndex {
        let mut index = ChunkIndex::new(ranges.end(), host.time().wall);
        index.journal = Journal::restored(saved.lost.is_none() && saved.deltas.is_empty());
        match format::decode(saved) {
            Ok(found) => {
                (
                    index.covered,
                    index.since_ms,
                    index.messages,
                    index.forgotten,
                ) = found
            }
            Err(error) => {
                host.warn(format!("the index of chunked messages is rebuilt: {error}"));
                index.journal.request();
            }
        }
        // After a restore of the metadata store, the log may lack entries for a while. They are then replayed.
        index.covered = index.covered.min(ranges.end());
        index.messages.retain(|it| it.first() <= ranges.end());
        // A restore of the metadata store may have lost entries.
        let is_lost = |chunk: &Position| *chunk > ranges.start() && !ranges.contains(*chunk);
        // Those that were compacted count as trimmed. Abandoning them would hide their key's value.
        index.messages.retain(|it| {
            let last_lost = it.chunks.iter().copied().rfind(is_lost);
            let stays = it.state == State::Abandoned || last_lost.is_none_or(|it| it > horizon);
            if !stays {
                index.forgotten.add(it.last(), it.length(ranges));
            }
            stays
        });
        let open = index
            .messages
            .iter()
            .filter(|(_, it)| it.state == State::Open);
        for (key, sender) in Vec::from_iter(open.map(|(key, it)| (*key, it.sender))) {
            index.wait_for(key, sender, None, host);
        }
        let cut = index
            .messages
            .iter()
            .filter(|(_, it)| it.state != State::Abandoned && it.chunks.iter().any(is_lost));
        Vec::from_iter(cut.map(|it| *it.0))
            .into_iter()
            .for_each(|key| index.abandon(key));
        if saved.lost.is_some() {
            index.journal.request();
        }
        index.replay_rest(ranges, host);
        index
    }

    fn replay_rest(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        self.replay = ranges.next_valid(self.covered).map(|_| Reading::default());
        self.read_next(ranges, host);
        self.refresh();
    }

    pub(super) fn read_next(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        if let Some(replay) = &mut self.replay {
            replay.read(self.covered, ranges.end(), ranges, host);
        }
    }

    pub(super) fn on_replayed(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<(), LogError> {
        let entries = match result {
            // They have been trimmed meanwhile.
            _ if ranges.next_valid(self.covered).is_none() => Vec::new(),
            Ok(entries) => entries,
            // The index must not keep a topic closed that could be read from elsewhere.
            Err(LogError::Damaged(_)) => {
                self.since_ms = host.time().wall.0;
                // The entries that the replay leaves out may complete these.
                self.forgotten.add(ranges.end(), 0);
                for key in self.incomplete.keys() {
                    self.messages.set_state(*key, State::PartlyRead);
                }
                Vec::new()
            }
            Err(error) => {
                self.replay = Some(Reading::after(host.time().instant.after(RETRY_AFTER)));
                return Err(error);
            }
        };
        if !damaged.is_empty() {
            self.since_ms = host.time().wall.0;
        }
        for StoredEntry { position, body } in &entries {
            self.record(
                (*position, body.len() as u64),
                Chunk::of(body).as_ref(),
                None,
                host,
            );
        }
        let read = entries.iter().map(|entry| &entry.position).chain(damaged);
        self.covered = read.max().copied().unwrap_or(ranges.end());
        self.replay_rest(ranges, host);
        Ok(())
    }
}
