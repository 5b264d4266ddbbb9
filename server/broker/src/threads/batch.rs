//! What the journal writes at once, and to whom it answers.

use super::desk_inbox::DeskInbox;
use crate::visits::visiting;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_shard::ShardInput;
use std::sync::Arc;

/// Requests that make one turn, and whose they are.
#[derive(Default)]
pub(super) struct Batch {
    pub requests: Vec<BookieRequest>,
    pub bytes: u64,
    /// With the bytes of each.
    desks: Vec<(Arc<DeskInbox>, u64)>,
    /// Places in `desks`, for each append, then for each other request: the order of the replies.
    appends: Vec<usize>,
    others: Vec<usize>,
}

impl Batch {
    pub fn add(&mut self, requests: Vec<BookieRequest>, bytes: u64, desk: Arc<DeskInbox>) {
        let known = self
            .desks
            .iter()
            .position(|(other, _)| Arc::ptr_eq(other, &desk));
        let place = known.unwrap_or_else(|| {
            self.desks.push((desk, 0));
            self.desks.len() - 1
        });
        if let Some((_, own)) = self.desks.get_mut(place) {
            *own += bytes;
        }
        for request in &requests {
            match request {
                BookieRequest::Append { .. } => self.appends.push(place),
                _ => self.others.push(place),
            }
        }
        self.bytes += bytes;
        self.requests.extend(requests);
    }

    /// The bookie answers all appends in their order, then all others in theirs. `at_leisure`: little or nothing waits
    /// to be written.
    pub fn hand_back(&self, replies: Vec<BookieReply>, at_leisure: impl Fn() -> bool) {
        // Invariant: one reply for each request, or a desk would wait for good.
        assert_eq!(
            replies.len(),
            self.appends.len() + self.others.len(),
            "replies of the bookie"
        );
        let mut of_desks: Vec<Vec<ShardInput>> = self.desks.iter().map(|_| Vec::new()).collect();
        for (reply, place) in replies
            .into_iter()
            .zip(self.appends.iter().chain(&self.others))
        {
            if let Some(own) = of_desks.get_mut(*place) {
                own.push(ShardInput::Bookie(reply));
            }
        }
        for ((desk, bytes), own) in self.desks.iter().zip(of_desks) {
            desk.left_journal(*bytes);
            match at_leisure() {
                true => visiting(&at_leisure, || desk.reply_at_leisure(own)),
                false => desk.reply(own),
            }
        }
    }
}
