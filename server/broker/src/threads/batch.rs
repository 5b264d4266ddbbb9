//! What the journal writes at once, and to whom it answers.

use super::shard_inbox::ShardInbox;
use crate::inline_poll::with_inline_polling;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_shard::ShardInput;
use std::sync::Arc;

/// Requests that make one turn, and whose they are.
#[derive(Default)]
pub(super) struct JournalBatch {
    pub requests: Vec<BookieRequest>,
    pub bytes: u64,
    /// With the bytes of each.
    inboxes: Vec<(Arc<ShardInbox>, u64)>,
    /// Places in `desks`, for each append, then for each other request: the order of the replies.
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

    /// The bookie answers all appends in their order, then all others in theirs. `at_leisure`: little or nothing waits
    /// to be written.
    pub fn send_replies(&self, replies: Vec<BookieReply>, is_idle: impl Fn() -> bool) {
        // Invariant: one reply for each request, or a desk would wait for good.
        assert_eq!(
            replies.len(),
            self.appends.len() + self.others.len(),
            "replies of the bookie"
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
