//! The requests of one journal commit and the routing of their replies.

use super::journal::BookieCaller;
use crate::inline_poll::with_inline_polling;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_ledger_store::Wakeup;
use std::sync::Arc;

/// Bookie requests and their callers.
#[derive(Default)]
pub(super) struct JournalBatch {
    pub requests: Vec<BookieRequest>,
    pub bytes: u64,
    callers: Vec<Arc<dyn BookieCaller>>,
    /// Indexes into `callers`. Replies follow the order of `appends`, then `others`.
    appends: Vec<usize>,
    others: Vec<usize>,
}

impl JournalBatch {
    pub fn add(&mut self, requests: Vec<BookieRequest>, bytes: u64, caller: Arc<dyn BookieCaller>) {
        let known = self
            .callers
            .iter()
            .position(|other| Arc::ptr_eq(other, &caller));
        let index = known.unwrap_or_else(|| {
            self.callers.push(caller);
            self.callers.len() - 1
        });
        for request in &requests {
            match request {
                BookieRequest::Append { .. } => self.appends.push(index),
                _ => self.others.push(index),
            }
        }
        self.bytes += bytes;
        self.requests.extend(requests);
    }

    /// Routes replies to their callers. The bookie replies to all appends in order, then to the
    /// other requests. `is_idle` reports whether little or nothing is waiting to be written.
    pub fn send_replies(self, replies: Vec<BookieReply>, is_idle: impl Fn() -> bool) {
        // Invariant: every request has one reply, or a shard would wait forever.
        assert_eq!(
            replies.len(),
            self.appends.len() + self.others.len(),
            "one bookie reply per request"
        );
        let mut per_caller: Vec<Vec<BookieReply>> =
            self.callers.iter().map(|_| Vec::new()).collect();
        for (reply, index) in replies
            .into_iter()
            .zip(self.appends.iter().chain(&self.others))
        {
            if let Some(caller_replies) = per_caller.get_mut(*index) {
                caller_replies.push(reply);
            }
        }
        for (caller, replies) in self.callers.into_iter().zip(per_caller) {
            match is_idle() {
                true => with_inline_polling(&is_idle, || caller.complete(replies, Wakeup::Inline)),
                false => caller.complete(replies, Wakeup::Signal),
            }
        }
    }
}
