//! Loads the index: its snapshot, and then the entries after it.

use super::{ChunkIndex, Host, POLICY};
use crate::chunk::Chunk;
use crate::format;
use crate::message::State;
use hulse_checkpoint::Checkpoint;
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
        match format::decode(saved) {
            Ok((covered, since_ms, messages, forgotten)) => {
                // After a restore of the metadata store, the log may lack entries for a while. They are then replayed.
                let covered = covered.min(ranges.end());
                index.checkpoint = Checkpoint::restored(&POLICY, saved, covered, ranges);
                index.since_ms = since_ms;
                index.messages = messages;
                index.forgotten = forgotten;
            }
            Err(error) => {
                host.warn(format!("the index of chunked messages is rebuilt: {error}"));
                index.checkpoint = Checkpoint::restored(&POLICY, saved, ranges.end(), ranges);
                index.checkpoint.request_reset();
            }
        }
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
        // An acceptance of the restore may yet bring the end of the log back, and a replay then completes these.
        index.messages.reopen_after(ranges.end());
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
        index.checkpoint.read_next(ranges, host);
        index
    }

    pub(super) fn on_replayed(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<(), LogError> {
        let replayed = self.checkpoint.on_read(result, damaged, ranges, host)?;
        if replayed.is_rest_skipped {
            // The entries that the replay leaves out may complete these messages.
            self.forgotten.add(ranges.end(), 0);
            for key in self.incomplete.keys() {
                self.messages.set_state(*key, State::PartlyRead);
            }
        }
        if replayed.is_rest_skipped || !damaged.is_empty() {
            self.since_ms = host.time().wall.0;
        }
        for entry in &replayed.entries {
            if let Some(chunk) = Chunk::of(&entry.body) {
                self.record(entry.position, &chunk, None, host);
            }
        }
        self.checkpoint.read_next(ranges, host);
        Ok(())
    }
}
