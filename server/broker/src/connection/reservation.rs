//! Per-connection accounting against the broker-wide limits in `memory_manager`: the permit for a
//! large inbound message, pending publishes and outbound bytes.

use super::outbox::Outbox;
use crate::memory_manager::{InboundPermit, MemoryManager, OutboundKind};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::Instant;

/// Smaller changes are not reported to the shared counters.
const REPORT_THRESHOLD_BYTES: u64 = 16 * 1024;

/// Bytes a peer must send to count as making progress. A lower value would let a few trickling
/// peers hold all permits.
const PROGRESS_BYTES: usize = 256 * 1024;

type PermitFuture = Pin<Box<dyn Future<Output = Option<InboundPermit>> + Send>>;

/// One connection's use of the shared memory, released on drop.
pub struct MemoryReservation {
    memory: Arc<MemoryManager>,
    permit: Option<InboundPermit>,
    pending_permit: Option<PermitFuture>,
    pending_publish_bytes: u64,
    outbound_bytes: u64,
    /// Size of the evicted entry being reloaded.
    reloading_bytes: u64,
    /// When the peer last made progress sending.
    pub last_read_progress: Instant,
    /// The peer is waiting for the broker, so this time does not count as a stall.
    is_paused_by_broker: bool,
    /// Bytes received since `last_read_progress`.
    received_bytes: usize,
    /// When the socket last accepted data.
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

    /// Requests a permit for a message of this size, of which only the prefix has been read.
    pub fn request_permit(&mut self, caller: &str, bytes: u32) {
        if self.permit.is_none() && self.pending_permit.is_none() {
            let permit = Arc::clone(&self.memory).acquire_inbound(caller.to_owned(), bytes);
            self.pending_permit = Some(Box::pin(permit));
        }
    }

    pub fn has_permit(&self) -> bool {
        self.permit.is_some()
    }

    /// Whether releasing the permit depends on the peer: either it has to send more, or reading is
    /// paused until it reads its responses. Time spent waiting for the broker does not count.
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

    /// Releases the permit once the message is accounted for elsewhere.
    pub fn release_permit(&mut self) {
        self.permit = None;
    }

    /// Waits for the requested permit. Never completes if none was requested. Cancel safe.
    pub async fn wait_for_permit(&mut self) {
        let Some(pending_permit) = self.pending_permit.as_mut() else {
            return std::future::pending().await;
        };
        self.permit = pending_permit.await;
        self.pending_permit = None;
        self.last_read_progress = Instant::now();
        self.received_bytes = 0;
    }

    /// Records bytes received from the peer.
    pub fn record_read(&mut self, bytes: usize) {
        self.received_bytes += bytes;
        if self.received_bytes >= PROGRESS_BYTES {
            self.last_read_progress = Instant::now();
            self.received_bytes = 0;
        }
    }

    /// Sets the size of the entry being reloaded, or 0 once it has arrived. It is counted up front,
    /// or connections that see free memory at the same time would overcommit it.
    pub fn set_reloading(&mut self, bytes: usize, outbox: &Outbox) {
        self.reloading_bytes = bytes as u64;
        self.update_outbound(outbox);
    }

    /// Reports the bytes of this connection's pending publishes.
    pub fn set_pending_publishes(&mut self, current: u64) {
        let is_significant = current.abs_diff(self.pending_publish_bytes) >= REPORT_THRESHOLD_BYTES;
        if is_significant || (current == 0) != (self.pending_publish_bytes == 0) {
            self.memory
                .update_pending_publishes(self.pending_publish_bytes, current);
            self.pending_publish_bytes = current;
        }
    }

    /// Whether to pause reading because the publish buffer is full and this connection has pending
    /// publishes.
    ///
    /// A connection with none may always send one message, so rate-limited producers cannot block
    /// the others. A permit holder finishes its message, since others may be waiting for the
    /// permit.
    pub fn should_throttle(&self) -> bool {
        self.pending_publish_bytes > 0
            && self.permit.is_none()
            && self.memory.is_publish_buffer_full()
    }

    /// See [`MemoryManager::is_publish_buffer_full`].
    pub fn is_publish_buffer_full(&self) -> bool {
        self.memory.is_publish_buffer_full()
    }

    /// Reports this connection's outbound bytes.
    pub fn update_outbound(&mut self, outbox: &Outbox) {
        let current = outbox.buffered_bytes() + self.reloading_bytes;
        if current.abs_diff(self.outbound_bytes) >= REPORT_THRESHOLD_BYTES
            || current == 0 && self.outbound_bytes > 0
        {
            self.memory.update_outbound(self.outbound_bytes, current);
            self.outbound_bytes = current;
        }
    }

    /// The kind of outbound data accounted to this connection, if any. It determines the write
    /// stall timeout.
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

#[cfg(test)]
mod tests;
