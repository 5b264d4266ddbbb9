//! A body that somebody writes while it is read: a few pieces ahead, and no more once the reader is gone.

use axum::body::Bytes;
use http_body::Frame;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// A piece is sent when it is as long as this.
const PIECE_BYTES: usize = 64 * 1024;

/// Pieces that wait to be read.
const PIECES_AHEAD: usize = 2;

/// The reader's end.
pub struct Pieces(mpsc::Receiver<io::Result<Bytes>>);

/// The writer's end.
pub struct Writer {
    sender: mpsc::Sender<io::Result<Bytes>>,
    text: String,
}

/// Why a writer writes no more.
#[derive(Debug)]
pub enum Cut {
    /// Nobody reads.
    ReaderLeft,
    /// There is nothing to write: the reader is to notice.
    Broken(io::ErrorKind),
}

impl Pieces {
    /// Both ends of a body.
    pub fn new() -> (Writer, Pieces) {
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD);
        let text = String::new();
        (Writer { sender, text }, Pieces(receiver))
    }
}

impl Writer {
    /// Adds text; waits while enough waits to be read.
    pub async fn write(&mut self, text: &str) -> Result<(), Cut> {
        self.text.push_str(text);
        match self.text.len() < PIECE_BYTES {
            true => Ok(()),
            false => self.send().await,
        }
    }

    /// That was all, or as much as there will be.
    pub async fn end(mut self, written: Result<(), Cut>) {
        let last = match written {
            Ok(()) => self.send().await,
            Err(cut) => Err(cut),
        };
        if let Err(Cut::Broken(why)) = last {
            // Whoever has left does not miss it.
            drop(self.sender.send(Err(why.into())).await);
        }
    }

    async fn send(&mut self) -> Result<(), Cut> {
        let piece = std::mem::take(&mut self.text);
        let sent = self.sender.send(Ok(piece.into())).await;
        sent.map_err(|_| Cut::ReaderLeft)
    }
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let next = self.0.poll_recv(context);
        next.map(|piece| piece.map(|piece| piece.map(Frame::data)))
    }
}

#[cfg(test)]
mod tests {
    use super::{Cut, Pieces};
    use axum::body::{Body, to_bytes};
    use std::io;

    #[tokio::test]
    async fn a_writer_waits_for_the_reader_and_the_reader_for_the_end() {
        let (mut writer, pieces) = Pieces::new();
        let line = "x".repeat(1000);
        let writing = tokio::spawn(async move {
            for _ in 0..1000 {
                writer.write(&line).await.unwrap();
            }
            writer.end(Ok(())).await;
        });
        tokio::task::yield_now().await;
        assert!(!writing.is_finished(), "nobody has read");
        let all = to_bytes(Body::new(pieces), usize::MAX).await.unwrap();
        assert_eq!(all.len(), 1_000_000);
    }

    #[tokio::test]
    async fn a_body_that_breaks_off_says_so_and_nothing_is_written_for_nobody() {
        let (mut writer, pieces) = Pieces::new();
        writer.write("{").await.unwrap();
        let broken = Cut::Broken(io::ErrorKind::TimedOut);
        writer.end(Err(broken)).await;
        assert!(to_bytes(Body::new(pieces), usize::MAX).await.is_err());

        let (mut writer, pieces) = Pieces::new();
        drop(pieces);
        let long = "x".repeat(100_000);
        assert!(matches!(writer.write(&long).await, Err(Cut::ReaderLeft)));
    }
}
