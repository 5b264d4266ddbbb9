//! The requests of one journal commit and the routing of their replies.

use super::journal::Caller;
use super::store::{Route, Store};
use crate::inline_poll::with_inline_polling;
use hulse_ledger_store::Wakeup;
use std::sync::Arc;

/// Bookie requests and their callers.
pub(super) struct JournalBatch<S: Store> {
    pub requests: Vec<S::Request>,
    pub bytes: u64,
    callers: Vec<Arc<dyn Caller<S::Reply>>>,
    /// Indexes into `callers`. Replies follow the order of `appends`, then `others`.
    appends: Vec<usize>,
    others: Vec<usize>,
}

impl<S: Store> JournalBatch<S> {
    pub fn new() -> JournalBatch<S> {
        JournalBatch {
            requests: Vec::new(),
            bytes: 0,
            callers: Vec::new(),
            appends: Vec::new(),
            others: Vec::new(),
        }
    }

    pub fn add(
        &mut self,
        requests: Vec<S::Request>,
        bytes: u64,
        caller: Arc<dyn Caller<S::Reply>>,
    ) {
        let known = self
            .callers
            .iter()
            .position(|other| Arc::ptr_eq(other, &caller));
        let index = known.unwrap_or_else(|| {
            self.callers.push(caller);
            self.callers.len() - 1
        });
        for request in &requests {
            match S::route(request) {
                Route::Append(_) => self.appends.push(index),
                _ => self.others.push(index),
            }
        }
        self.bytes += bytes;
        self.requests.extend(requests);
    }

    /// Routes replies to their callers. The bookie replies to all appends in order, then to the
    /// other requests. `is_idle` reports whether little or nothing is waiting to be written.
    pub fn send_replies(self, replies: Vec<S::Reply>, is_idle: impl Fn() -> bool) {
        // Invariant: every request has one reply, or a caller would wait forever.
        assert_eq!(
            replies.len(),
            self.appends.len() + self.others.len(),
            "one bookie reply per request"
        );
        let mut per_caller: Vec<Vec<S::Reply>> = self.callers.iter().map(|_| Vec::new()).collect();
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
