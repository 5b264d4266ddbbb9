//! What one connection has of the memory that all share (`memory_room`): a share for the large message that it reads, its
//! messages without a receipt, and the bytes that wait for its socket.

use super::outbox::Outbox;
use crate::memory_room::{MemoryRoom, Share, Waiting};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::Instant;

/// Changes of less are not worth telling everybody.
const TOLD_BYTES: u64 = 16 * 1024;

/// Who has sent so much is not standing still. Less would let a few who drip keep a share from everybody.
const PROGRESS_BYTES: usize = 256 * 1024;

type ShareToCome = Pin<Box<dyn Future<Output = Option<Share>> + Send>>;

/// See above.
pub struct Stake {
    room: Arc<MemoryRoom>,
    share: Option<Share>,
    awaited: Option<ShareToCome>,
    unanswered_bytes: u64,
    leaving_bytes: u64,
    /// Of an entry that is being read again for the socket.
    returning_bytes: u64,
    /// Since when the peer has sent next to nothing of what it is expected to send.
    pub silent_since: Instant,
    /// The peer waits for us, so this is not its silence.
    is_kept_waiting: bool,
    /// What it has sent since then.
    heard_bytes: usize,
    /// Since when the socket takes nothing.
    pub stuck_since: Instant,
}

impl Stake {
    pub fn new(room: Arc<MemoryRoom>) -> Stake {
        Stake {
            room,
            share: None,
            awaited: None,
            unanswered_bytes: 0,
            leaving_bytes: 0,
            returning_bytes: 0,
            silent_since: Instant::now(),
            is_kept_waiting: false,
            heard_bytes: 0,
            stuck_since: Instant::now(),
        }
    }

    /// A message of this size is on its way in, and only its beginning was read.
    pub fn want_share(&mut self, bytes: u32) {
        if self.share.is_none() && self.awaited.is_none() {
            self.awaited = Some(Box::pin(Arc::clone(&self.room).share(bytes)));
        }
    }

    pub fn has_share(&self) -> bool {
        self.share.is_some()
    }

    /// Whether the peer keeps a share from others for as long as it stands still: it is read from and sends nothing, or is
    /// not read from because it does not take its answers. Time in which it waits for us does not count.
    pub fn keeps_share(&mut self, may_read: bool, outbox: &Outbox) -> bool {
        let was_kept_waiting = self.is_kept_waiting;
        self.is_kept_waiting = !may_read && outbox.is_empty();
        if was_kept_waiting && !self.is_kept_waiting {
            self.silent_since = Instant::now();
            self.heard_bytes = 0;
        }
        self.has_share() && !self.is_kept_waiting
    }

    pub fn awaits_share(&self) -> bool {
        self.awaited.is_some()
    }

    /// The message went where it is counted otherwise.
    pub fn give_share_back(&mut self) {
        self.share = None;
    }

    /// Waits for the share that was wanted; for good, if none was. May be dropped and called again.
    pub async fn share_comes(&mut self) {
        let Some(awaited) = self.awaited.as_mut() else {
            return std::future::pending().await;
        };
        self.share = awaited.await;
        self.awaited = None;
        self.silent_since = Instant::now();
        self.heard_bytes = 0;
    }

    /// The peer has sent something.
    pub fn heard(&mut self, bytes: usize) {
        self.heard_bytes += bytes;
        if self.heard_bytes >= PROGRESS_BYTES {
            self.silent_since = Instant::now();
            self.heard_bytes = 0;
        }
    }

    /// An entry of so many bytes was asked for, or (0) has come. It counts from now on: many who see room at the same moment
    /// would fill it many times.
    pub fn note_returning(&mut self, bytes: usize, outbox: &Outbox) {
        self.returning_bytes = bytes as u64;
        self.note_leaving(outbox);
    }

    /// Tells the others how many bytes of messages have no receipt yet.
    pub fn note_unanswered(&mut self, now: u64) {
        let is_news = now.abs_diff(self.unanswered_bytes) >= TOLD_BYTES;
        if is_news || (now == 0) != (self.unanswered_bytes == 0) {
            self.room.unanswered_changed(self.unanswered_bytes, now);
            self.unanswered_bytes = now;
        }
    }

    /// Memory for messages is scarce, and this connection has some of it: it is read from again when a receipt has come. One
    /// that has none may always send a message, so those that wait long for theirs (their topic has a rate) stop nobody. Who has a
    /// share sends that message to its end, or others would wait for the share.
    pub fn has_enough_under_way(&self) -> bool {
        self.unanswered_bytes > 0 && self.share.is_none() && self.room.is_scarce()
    }

    /// See [`MemoryRoom::is_scarce`].
    pub fn is_scarce(&self) -> bool {
        self.room.is_scarce()
    }

    /// Tells the others what waits for this socket.
    pub fn note_leaving(&mut self, outbox: &Outbox) {
        let now = outbox.held_bytes() + self.returning_bytes;
        if now.abs_diff(self.leaving_bytes) >= TOLD_BYTES || now == 0 && self.leaving_bytes > 0 {
            self.room.leaving_changed(self.leaving_bytes, now);
            self.leaving_bytes = now;
        }
    }

    /// Something of what waits here has to go, if the socket still takes nothing; for the wait of a connection.
    pub fn waiting(&self, outbox: &Outbox) -> Option<Waiting> {
        (self.leaving_bytes > 0).then(|| match outbox.may_put_away() {
            true => Waiting::OnDiskToo,
            false => Waiting::OnlyHere,
        })
    }
}

impl Drop for Stake {
    fn drop(&mut self) {
        self.room.unanswered_changed(self.unanswered_bytes, 0);
        self.room.leaving_changed(self.leaving_bytes, 0);
    }
}
