//! What one connection has of the memory that all share (`memory_room`): a share for the large message that it reads, its
//! messages without a receipt, and the bytes that wait for its socket.

use super::outbox::Outbox;
use crate::memory_manager::{InboundPermit, MemoryManager, OutboundKind};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::Instant;

/// Changes of less are not worth telling everybody.
const REPORT_THRESHOLD_BYTES: u64 = 16 * 1024;

/// Who has sent so much is not standing still. Less would let a few who drip keep a share from everybody.
const PROGRESS_BYTES: usize = 256 * 1024;

type PermitFuture = Pin<Box<dyn Future<Output = Option<InboundPermit>> + Send>>;

/// See above.
pub struct MemoryReservation {
    memory: Arc<MemoryManager>,
    permit: Option<InboundPermit>,
    pending_permit: Option<PermitFuture>,
    pending_publish_bytes: u64,
    outbound_bytes: u64,
    /// Of an entry that is being read again for the socket.
    reloading_bytes: u64,
    /// Since when the peer has sent next to nothing of what it is expected to send.
    pub last_read_progress: Instant,
    /// The peer waits for us, so this is not its silence.
    is_paused_by_broker: bool,
    /// What it has sent since then.
    received_bytes: usize,
    /// Since when the socket takes nothing.
    pub last_write_progress: Instant,
}

impl MemoryReservation {
    pub fn new(memory: Arc<MemoryManager>) -> MemoryReservation {
        MemoryReservation {
            memory,
            permit: None,
            pending_permit: None,
            pending_publish_bytes: 0,
            outbound_bytes: 0,
            reloading_bytes: 0,
            last_read_progress: Instant::now(),
            is_paused_by_broker: false,
            received_bytes: 0,
            last_write_progress: Instant::now(),
        }
    }

    /// A message of this size is on its way in, and only its beginning was read.
    pub fn request_permit(&mut self, bytes: u32) {
        if self.permit.is_none() && self.pending_permit.is_none() {
            self.pending_permit = Some(Box::pin(Arc::clone(&self.memory).acquire_inbound(bytes)));
        }
    }

    pub fn has_permit(&self) -> bool {
        self.permit.is_some()
    }

    /// Whether the peer keeps a share from others for as long as it stands still: it is read from and sends nothing, or is
    /// not read from because it does not take its answers. Time in which it waits for us does not count.
    pub fn is_peer_holding_permit(&mut self, may_read: bool, outbox: &Outbox) -> bool {
        let was_paused_by_broker = self.is_paused_by_broker;
        self.is_paused_by_broker = !may_read && outbox.is_empty();
        if was_paused_by_broker && !self.is_paused_by_broker {
            self.last_read_progress = Instant::now();
            self.received_bytes = 0;
        }
        self.has_permit() && !self.is_paused_by_broker
    }

    pub fn awaits_permit(&self) -> bool {
        self.pending_permit.is_some()
    }

    /// The message went where it is counted otherwise.
    pub fn release_permit(&mut self) {
        self.permit = None;
    }

    /// Waits for the share that was wanted; for good, if none was. May be dropped and called again.
    pub async fn wait_for_permit(&mut self) {
        let Some(pending_permit) = self.pending_permit.as_mut() else {
            return std::future::pending().await;
        };
        self.permit = pending_permit.await;
        self.pending_permit = None;
        self.last_read_progress = Instant::now();
        self.received_bytes = 0;
    }

    /// The peer has sent something.
    pub fn record_read(&mut self, bytes: usize) {
        self.received_bytes += bytes;
        if self.received_bytes >= PROGRESS_BYTES {
            self.last_read_progress = Instant::now();
            self.received_bytes = 0;
        }
    }

    /// An entry of so many bytes was asked for, or (0) has come. It counts from now on: many who see room at the same moment
    /// would fill it many times.
    pub fn set_reloading(&mut self, bytes: usize, outbox: &Outbox) {
        self.reloading_bytes = bytes as u64;
        self.update_outbound(outbox);
    }

    /// Tells the others how many bytes of messages have no receipt yet.
    pub fn set_pending_publishes(&mut self, current: u64) {
        let is_significant = current.abs_diff(self.pending_publish_bytes) >= REPORT_THRESHOLD_BYTES;
        if is_significant || (current == 0) != (self.pending_publish_bytes == 0) {
            self.memory
                .update_pending_publishes(self.pending_publish_bytes, current);
            self.pending_publish_bytes = current;
        }
    }

    /// Memory for messages is scarce, and this connection has some of it: it is read from again when a receipt has come. One
    /// that has none may always send a message, so those that wait long for theirs (their topic has a rate) stop nobody. Who has a
    /// share sends that message to its end, or others would wait for the share.
    pub fn should_throttle(&self) -> bool {
        self.pending_publish_bytes > 0
            && self.permit.is_none()
            && self.memory.is_publish_buffer_full()
    }

    /// See [`MemoryManager::is_publish_buffer_full`].
    pub fn is_publish_buffer_full(&self) -> bool {
        self.memory.is_publish_buffer_full()
    }

    /// Tells the others what waits for this socket.
    pub fn update_outbound(&mut self, outbox: &Outbox) {
        let current = outbox.buffered_bytes() + self.reloading_bytes;
        if current.abs_diff(self.outbound_bytes) >= REPORT_THRESHOLD_BYTES
            || current == 0 && self.outbound_bytes > 0
        {
            self.memory.update_outbound(self.outbound_bytes, current);
            self.outbound_bytes = current;
        }
    }

    /// Something of what waits here has to go, if the socket still takes nothing; for the wait of a connection.
    pub fn outbound_kind(&self, outbox: &Outbox) -> Option<OutboundKind> {
        (self.outbound_bytes > 0).then(|| match outbox.may_evict() {
            true => OutboundKind::Evictable,
            false => OutboundKind::NonEvictable,
        })
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.memory
            .update_pending_publishes(self.pending_publish_bytes, 0);
        self.memory.update_outbound(self.outbound_bytes, 0);
    }
}
