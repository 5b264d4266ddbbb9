//! What a connection does with the memory that all share: large messages on their way in wait for a share, entries that nobody
//! reads are put away and brought back from the log.

use super::Connection;
use crate::memory_manager::{MemoryManager, WRITE_STALL_MAX};
use hulse_events::{AdminOp, AdminResult, EntrySelector, ToTopic, TopicCommand};
use hulse_session::entry_for_delivery;
use std::io;
use tokio::net::TcpStream;
use tokio::time::Instant;

impl Connection {
    /// Others are told what has no receipt yet. A large message needs a share before it is read, and no more when it was handed to
    /// its topic.
    pub(super) fn update_reservation(&mut self) {
        if self.frame_received && !self.commands.is_waiting() {
            self.frame_received = false;
            self.reservation.release_permit();
        }
        self.reservation
            .set_pending_publishes(self.session.pending_publish_bytes());
        // One that may not read now would only keep it from others.
        let may_read = !self.reading_paused && !self.reservation.should_throttle();
        let message = self
            .inbound
            .large_message(self.reservation.is_publish_buffer_full());
        if let Some(bytes) = message.filter(|_| may_read) {
            self.reservation.request_permit(bytes);
        }
    }

    /// The socket takes nothing, and others need the memory of what waits for it.
    pub(super) fn evict_or_abort(&mut self) {
        if !self.outbox.may_evict() {
            let bytes = self.outbox.buffered_bytes();
            self.abort_reason = Some(format!(
                "it has not read {bytes} bytes for {WRITE_STALL_MAX:?} while memory for others is short"
            ));
            return;
        }
        let session = &self.session;
        self.outbox.evict(|token| session.stored_position(token));
    }

    /// The socket has room again: what comes next may have to be read from the log.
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
        self.commands.add(&self.broker, command);
    }

    /// The log answered.
    pub(super) fn handle_reloaded(
        &mut self,
        result: Result<AdminResult, hulse_events::BrokerError>,
    ) {
        self.is_reloading = false;
        self.reservation.last_write_progress = Instant::now();
        let cause = match result {
            Ok(AdminResult::Entry(Some(entry))) => {
                if self.outbox.restore(&entry_for_delivery(entry.body)) {
                    self.reservation.set_reloading(0, &self.outbox);
                    return;
                }
                "is another now".to_owned()
            }
            Ok(_) => "is gone meanwhile".to_owned(),
            Err(error) => error.message,
        };
        // It was told the length of the message; there is no other way out of its middle.
        self.abort_reason = Some(format!(
            "it had not read a message to its end, and the rest cannot be read again: {cause}. It gets the message anew \
             when it comes back, if it is still there"
        ));
    }
}

/// Waits until the socket takes something, and until there is memory for it if it has to be read again.
pub(super) async fn wait_writable(
    socket: &TcpStream,
    is_evicted: bool,
    memory: &MemoryManager,
) -> io::Result<()> {
    socket.writable().await?;
    if is_evicted {
        memory.wait_for_outbound_capacity().await;
    }
    Ok(())
}
