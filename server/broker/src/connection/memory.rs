//! Applies the broker-wide memory limits to a connection. Large inbound messages wait for a permit.
//! Outbound entries that the client is not reading are evicted and later reloaded from the log.

use super::Connection;
use super::Transport;
use crate::memory_manager::{MemoryManager, WRITE_STALL_MAX};
use hulse_events::{AdminOp, AdminResult, EntrySelector, ToTopic, TopicCommand};
use std::io;
use tokio::time::Instant;

impl Connection {
    /// Reports pending publish bytes and updates the inbound permit, which a large message holds
    /// from before it is read until it is submitted to its topic.
    pub(super) fn update_reservation(&mut self) {
        if self.frame_received && !self.commands.is_waiting() {
            self.frame_received = false;
            self.reservation.release_permit();
        }
        self.reservation
            .set_pending_publishes(self.session.pending_publish_bytes());
        // A connection that cannot read now would only withhold the permit from others.
        let may_read = !self.reading_paused && !self.reservation.should_throttle();
        let message = self
            .inbound
            .large_message(self.reservation.is_publish_buffer_full());
        if let Some(bytes) = message.filter(|_| may_read) {
            let caller = self.commands.caller(self.session.role());
            self.reservation.request_permit(caller, bytes);
        }
    }

    /// Frees the memory buffered for a stalled socket, aborting the connection if nothing can be
    /// evicted.
    pub(super) fn evict_or_abort(&mut self) {
        if !self.outbox.may_evict() {
            let bytes = self.outbox.buffered_bytes();
            self.abort_reason = Some(format!(
                "the client left {bytes} bytes unread for {WRITE_STALL_MAX:?} while outbound \
                 memory was exhausted"
            ));
            return;
        }
        let session = &self.session;
        self.outbox.evict(|token| session.stored_position(token));
    }

    /// Requests the next entry from the log if it was evicted. Called when the socket becomes
    /// writable.
    pub(super) fn start_reload(&mut self) {
        let Some(evicted) = self.outbox.next_to_reload() else {
            return;
        };
        let op = Box::new(AdminOp::Read(EntrySelector::At(evicted.position)));
        let command = ToTopic {
            topic: evicted.topic.clone(),
            session: self.id,
            command: TopicCommand::Admin { request_id: 0, op },
        };
        self.is_reloading = true;
        self.reservation
            .set_reloading(evicted.remaining, &self.outbox);
        self.commands
            .add(&self.broker, self.session.role(), command);
    }

    /// Handles the result of reloading an evicted entry.
    pub(super) fn handle_reloaded(
        &mut self,
        result: Result<AdminResult, hulse_events::BrokerError>,
    ) {
        self.is_reloading = false;
        self.reservation.last_write_progress = Instant::now();
        let cause = match result {
            Ok(AdminResult::Entry(Some(entry))) => {
                let evicted = self.outbox.next_to_reload();
                let chunked_delivery = evicted.and_then(|evicted| evicted.chunked_delivery);
                let entry = self
                    .session
                    .entry_for_delivery(entry.body, chunked_delivery);
                if self.outbox.restore(&entry) {
                    self.reservation.set_reloading(0, &self.outbox);
                    return;
                }
                "the entry has changed".to_owned()
            }
            Ok(_) => "the entry no longer exists".to_owned(),
            Err(error) => error.message,
        };
        // The frame length is already sent, so the only way to abandon the frame is to close.
        self.abort_reason = Some(format!(
            "a partially sent message could not be reloaded: {cause}. If it still exists, it is \
             redelivered when the client reconnects"
        ));
    }
}

/// Waits until the socket is writable and, if the next entry was evicted, until there is memory to
/// reload it.
pub(super) async fn wait_writable(
    socket: &Transport,
    is_evicted: bool,
    memory: &MemoryManager,
) -> io::Result<()> {
    socket.writable().await?;
    if is_evicted {
        memory.wait_for_outbound_capacity().await;
    }
    Ok(())
}
