//! Graceful close: flushes remaining frames to the peer and remaining commands to the topics.

use super::{Connection, ExitReason};
use hulse_session::{CloseReason, WrittenFrames};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// How long the peer may take to read the final frames.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long we wait for the peer to close its side after we closed ours.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

impl Connection {
    /// Writes the frames queued before the close, with a timeout.
    pub(super) async fn final_flush(&mut self, reason: CloseReason) -> ExitReason {
        let writing = async {
            let mut written = WrittenFrames::new();
            // Frames queued after an evicted entry can no longer be sent.
            while !self.outbox.is_empty() && self.outbox.next_to_reload().is_none() {
                self.outbox.write(&mut self.socket, &mut written)?;
                if !self.outbox.is_empty() {
                    self.socket.writable().await?;
                }
            }
            io::Result::Ok(())
        };
        match timeout(FINAL_FLUSH_TIMEOUT, writing).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!("final flush to {} failed: {error}", self.peer),
            Err(_) => tracing::debug!("final flush to {} timed out", self.peer),
        }
        ExitReason::Closed(reason)
    }

    /// Submits the remaining commands. There is no timeout because topics must learn that the
    /// session has closed.
    pub(super) async fn submit_remaining(&mut self) {
        while self.commands.submit_ready(&self.broker).is_ok() && !self.commands.is_empty() {
            if self.commands.submit_next(&self.broker).await.is_err() {
                break;
            }
        }
    }
}

/// Shuts down the write side and briefly waits for the peer to close. Closing a socket with unread
/// data resets the connection, which can make the peer lose the final frames.
pub async fn linger(mut socket: impl AsyncRead + AsyncWrite + Unpin) {
    let draining = async {
        socket.shutdown().await?;
        let mut discard = [0; 1024];
        while socket.read(&mut discard).await? > 0 {}
        io::Result::Ok(())
    };
    // The socket is closed regardless of the outcome.
    let _ = timeout(LINGER_TIMEOUT, draining).await;
}
