//! Reports which dispatch paths are in use, so that tests can verify their coverage. Like `why`, it
//! is derived from dispatch state and adds nothing to the hot path.

use super::{Dispatcher, TopicView};

/// The name of a path, and whether it is in use.
pub(in crate::dispatch) type PathStatus = (&'static str, bool);

impl Dispatcher {
    pub(crate) fn active_paths(&self, view: &TopicView<'_>) -> Vec<PathStatus> {
        let reading = self.reader.in_flight.as_ref();
        let mut active_paths = vec![
            ("stale read", reading.is_some_and(|reading| reading.stale)),
            (
                "chunks parked for their consumer",
                self.chunks.parked_count() > 0,
            ),
            ("delayed in memory", !self.delayed.is_empty()),
            (
                "delayed entries due ahead of the reader",
                self.delayed.is_ahead_of_reader(),
            ),
            ("replayed", !self.replay.is_empty()),
            ("stopped for unacked messages", self.unacked_limit_reached),
            (
                "stopped by the deferred entry limit",
                self.has_too_many_deferred(view.settings),
            ),
        ];
        if let Some(index) = view.delayed_index.filter(|_| self.is_individual_ack_mode()) {
            active_paths.push(("delayed in buckets", index.buckets().next().is_some()));
        }
        if let Some(keys) = &self.key_shared {
            let mut held = keys.pending_hashes.iter();
            let (packed, late) = keys.waiting.packed_counts();
            active_paths.extend([
                ("read ahead of a busy key", keys.waiting.len() > 0),
                (
                    "look-ahead limit reached",
                    self.look_ahead_remaining(view.settings) == 0,
                ),
                ("entries packed for a busy key", packed > 0),
                ("late entries among packed entries", late > 0),
                ("draining hashes", held.any(|(_, held)| held.is_draining)),
            ]);
        }
        active_paths.extend(
            self.retries
                .iter()
                .flat_map(|retries| retries.active_paths()),
        );
        active_paths
    }
}
