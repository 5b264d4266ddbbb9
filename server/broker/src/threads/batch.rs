//! The requests of one journal commit and the routing of their replies.

use super::shard_inbox::ShardInbox;
use crate::inline_poll::with_inline_polling;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_shard::ShardInput;
use std::sync::Arc;

/// Bookie requests and the shards that sent them.
#[derive(Default)]
pub(super) struct JournalBatch {
    pub requests: Vec<BookieRequest>,
    pub bytes: u64,
    /// Each shard's inbox and its bytes in this batch.
    inboxes: Vec<(Arc<ShardInbox>, u64)>,
    /// Indexes into `inboxes`. Replies follow the order of `appends`, then `others`.
    appends: Vec<usize>,
    others: Vec<usize>,
}

impl JournalBatch {
    pub fn add(&mut self, requests: Vec<BookieRequest>, bytes: u64, inbox: Arc<ShardInbox>) {
        let known = self
            .inboxes
            .iter()
            .position(|(other, _)| Arc::ptr_eq(other, &inbox));
        let index = known.unwrap_or_else(|| {
            self.inboxes.push((inbox, 0));
            self.inboxes.len() - 1
        });
        if let Some((_, shard_bytes)) = self.inboxes.get_mut(index) {
            *shard_bytes += bytes;
        }
        for request in &requests {
            match request {
                BookieRequest::Append { .. } => self.appends.push(index),
                _ => self.others.push(index),
            }
        }
        self.bytes += bytes;
        self.requests.extend(requests);
    }

    /// Routes replies to their shards. The bookie replies to all appends in order, then to the
    /// other requests. `is_idle` reports whether little or nothing is waiting to be written.
    pub fn send_replies(&self, replies: Vec<BookieReply>, is_idle: impl Fn() -> bool) {
        // Invariant: every request has one reply, or a shard would wait forever.
        assert_eq!(
            replies.len(),
            self.appends.len() + self.others.len(),
            "one bookie reply per request"
        );
        let mut per_shard: Vec<Vec<ShardInput>> = self.inboxes.iter().map(|_| Vec::new()).collect();
        for (reply, index) in replies
            .into_iter()
            .zip(self.appends.iter().chain(&self.others))
        {
            if let Some(shard_replies) = per_shard.get_mut(*index) {
                shard_replies.push(ShardInput::Bookie(reply));
            }
        }
        for ((inbox, bytes), shard_replies) in self.inboxes.iter().zip(per_shard) {
            inbox.sub_journal_bytes(*bytes);
            match is_idle() {
                true => with_inline_polling(&is_idle, || inbox.push_inline(shard_replies)),
                false => inbox.push(shard_replies),
            }
        }
    }
}
