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
mod tests {
    use super::{StreamError, StreamingBody};
    use axum::body::{Body, to_bytes};
    use std::io;

    #[tokio::test]
    async fn writer_gets_backpressure_and_reader_gets_everything() {
        let (mut writer, body) = StreamingBody::new();
        let line = "x".repeat(1000);
        let writing = tokio::spawn(async move {
            for _ in 0..1000 {
                writer.write(&line).await.unwrap();
            }
            writer.finish(Ok(())).await;
        });
        tokio::task::yield_now().await;
        assert!(
            !writing.is_finished(),
            "the writer must wait for the reader"
        );
        let all = to_bytes(Body::new(body), usize::MAX).await.unwrap();
        assert_eq!(all.len(), 1_000_000);
    }

    #[tokio::test]
    async fn failure_reaches_reader_and_disconnect_reaches_writer() {
        let (mut writer, body) = StreamingBody::new();
        writer.write("{").await.unwrap();
        let broken = StreamError::Failed(io::ErrorKind::TimedOut);
        writer.finish(Err(broken)).await;
        assert!(to_bytes(Body::new(body), usize::MAX).await.is_err());

        let (mut writer, body) = StreamingBody::new();
        drop(body);
        let long = "x".repeat(100_000);
        assert!(matches!(
            writer.write(&long).await,
            Err(StreamError::Disconnected)
        ));
    }
}
