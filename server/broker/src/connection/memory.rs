//! What a connection does with the memory that all share: large messages on their way in wait for a share, entries that nobody
//! reads are put away and brought back from the log.

use super::Connection;
use crate::memory_room::{MemoryRoom, STANDSTILL_MAX};
use hulse_events::{TaskResult, ToTopic, TopicLetter, TopicTask, Which};
use hulse_session::as_sent;
use std::io;
use tokio::net::TcpStream;
use tokio::time::Instant;

impl Connection {
    /// Others are told what has no receipt yet. A large message needs a share before it is read, and no more when it was handed to
    /// its topic.
    pub(super) fn settle_share(&mut self) {
        if self.arrived && !self.parcels.is_waiting() {
            self.arrived = false;
            self.stake.give_share_back();
        }
        self.stake.note_unanswered(self.session.unanswered_bytes());
        // One that may not read now would only keep it from others.
        let may_read = !self.reading_paused && !self.stake.has_enough_under_way();
        let message = self.inbound.large_message(self.stake.is_scarce());
        if let Some(bytes) = message.filter(|_| may_read) {
            self.stake.want_share(bytes);
        }
    }

    /// The socket takes nothing, and others need the memory of what waits for it.
    pub(super) fn make_room(&mut self) {
        if !self.outbox.may_put_away() {
            let bytes = self.outbox.held_bytes();
            self.given_up = Some(format!(
                "it has not read {bytes} bytes for {STANDSTILL_MAX:?} while memory for others is short"
            ));
            return;
        }
        let session = &self.session;
        self.outbox.put_away(|token| session.kept_at(token));
    }

    /// The socket has room again: what comes next may have to be read from the log.
    pub(super) fn bring_back(&mut self) {
        let Some(away) = self.outbox.wanted() else {
            return;
        };
        let task = Box::new(TopicTask::Read(Which::At(away.position)));
        let letter = ToTopic {
            topic: away.topic.clone(),
            session: self.id,
            letter: TopicLetter::DoTask {
                request_id: 0,
                task,
            },
        };
        self.brings_back = true;
        self.stake.note_returning(away.left, &self.outbox);
        self.parcels.add(&self.house, letter);
    }

    /// The log answered.
    pub(super) fn is_back(&mut self, result: Result<TaskResult, hulse_events::Refusal>) {
        self.brings_back = false;
        self.stake.stuck_since = Instant::now();
        let why = match result {
            Ok(TaskResult::Entry(Some(entry))) => {
                if self.outbox.bring_back(&as_sent(entry.body)) {
                    self.stake.note_returning(0, &self.outbox);
                    return;
                }
                "is another now".to_owned()
            }
            Ok(_) => "is gone meanwhile".to_owned(),
            Err(refusal) => refusal.message,
        };
        // It was told the length of the message; there is no other way out of its middle.
        self.given_up = Some(format!(
            "it had not read a message to its end, and the rest cannot be read again: {why}. It gets the message anew \
             when it comes back, if it is still there"
        ));
    }
}

/// Waits until the socket takes something, and until there is memory for it if it has to be read again.
pub(super) async fn may_write(
    socket: &TcpStream,
    is_away: bool,
    memory: &MemoryRoom,
) -> io::Result<()> {
    socket.writable().await?;
    if is_away {
        memory.has_room().await;
    }
    Ok(())
}
