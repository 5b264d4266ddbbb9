//! A streaming response body. The writer stays at most a few chunks ahead and stops when the client
//! disconnects.

use axum::body::Bytes;
use http_body::Frame;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// A chunk is sent when it reaches this size.
const CHUNK_BYTES: usize = 64 * 1024;

const QUEUED_CHUNKS_MAX: usize = 2;

/// The reading half.
pub struct StreamingBody(mpsc::Receiver<io::Result<Bytes>>);

/// The writing half.
pub struct BodyWriter {
    sender: mpsc::Sender<io::Result<Bytes>>,
    text: String,
}

/// Why writing stopped early.
#[derive(Debug)]
pub enum StreamError {
    /// The reader was dropped.
    Disconnected,
    /// Producing the body failed; the reader receives the error.
    Failed(io::ErrorKind),
}

impl StreamingBody {
    /// Creates a connected writer and body.
    pub fn new() -> (BodyWriter, StreamingBody) {
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS_MAX);
        let text = String::new();
        (BodyWriter { sender, text }, StreamingBody(receiver))
    }
}

impl BodyWriter {
    /// Appends text, waiting while the queue is full.
    pub async fn write(&mut self, text: &str) -> Result<(), StreamError> {
        self.text.push_str(text);
        match self.text.len() < CHUNK_BYTES {
            true => Ok(()),
            false => self.send().await,
        }
    }

    /// Flushes the rest of the body, or passes the failure to the reader.
    pub async fn finish(mut self, written: Result<(), StreamError>) {
        let last = match written {
            Ok(()) => self.send().await,
            Err(error) => Err(error),
        };
        if let Err(StreamError::Failed(kind)) = last {
            // The reader may already be gone.
            drop(self.sender.send(Err(kind.into())).await);
        }
    }

    async fn send(&mut self) -> Result<(), StreamError> {
        let chunk = std::mem::take(&mut self.text);
        let sent = self.sender.send(Ok(chunk.into())).await;
        sent.map_err(|_| StreamError::Disconnected)
    }
}

impl http_body::Body for StreamingBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let next = self.0.poll_recv(context);
        next.map(|chunk| chunk.map(|chunk| chunk.map(Frame::data)))
    }
}

#[cfg(test)]
mod tests;
