//! The end of a connection: what is still said, and who still has to hear of it.

use super::{Connection, ExitReason};
use hulse_session::{CloseReason, WrittenFrames};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a peer may take to read our last words.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long we wait for the peer to close its side after we closed ours.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

impl Connection {
    /// Writes what was said before the close, if the peer takes it in time.
    pub(super) async fn final_flush(&mut self, reason: CloseReason) -> ExitReason {
        let writing = async {
            let mut written = WrittenFrames::new();
            // Behind an entry that was put away nothing can be said any more.
            while !self.outbox.is_empty() && self.outbox.next_to_reload().is_none() {
                self.outbox.write(&self.socket, &mut written)?;
                if !self.outbox.is_empty() {
                    self.socket.writable().await?;
                }
            }
            io::Result::Ok(())
        };
        match timeout(FINAL_FLUSH_TIMEOUT, writing).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!("the last words to {} were lost: {error}", self.peer),
            Err(_) => tracing::debug!("{} did not take our last words in time", self.peer),
        }
        ExitReason::Closed(reason)
    }

    /// Topics must hear the last letters of a session (that it is gone), however long a desk takes.
    pub(super) async fn submit_remaining(&mut self) {
        while self.commands.submit_ready(&self.broker).is_ok() && !self.commands.is_empty() {
            if self.commands.submit_next(&self.broker).await.is_err() {
                break;
            }
        }
    }
}

/// Closes our side and waits a little for the peer to close its own: a socket that is closed while something unread
/// lies in it resets the connection, and the peer may lose our last words.
pub async fn linger(mut socket: TcpStream) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let draining = async {
        socket.shutdown().await?;
        let mut discard = [0; 1024];
        while socket.read(&mut discard).await? > 0 {}
        io::Result::Ok(())
    };
    // Whether the peer was polite changes nothing.
    let _ = timeout(LINGER_TIMEOUT, draining).await;
}
