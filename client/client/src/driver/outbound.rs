//! The bytes waiting to be written to a socket.

use crate::producer::Reservation;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::client::ClientFrame;
use hulse_pulsar_wire::frame::{encode_command, encode_payload_header};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;

/// Entries of this size and above are written from where they are. Smaller ones are copied, which
/// costs less than another slice in the write.
const COPY_BYTES_MAX: usize = 8 * 1024;

/// Slices in one write.
const SLICES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Outbound {
    parts: VecDeque<Bytes>,
    /// Follows `parts`.
    tail: BytesMut,
    needs_flush: bool,
    /// The memory of sends that timed out, each with the number of bytes to write before it is free.
    held: VecDeque<(u64, Reservation)>,
    written: u64,
}

impl Outbound {
    pub fn push(&mut self, frame: ClientFrame) {
        self.needs_flush = true;
        let Some(entry) = frame.payload else {
            return encode_command(&frame.command, &mut self.tail);
        };
        encode_payload_header(&frame.command, entry.len(), &mut self.tail);
        if entry.len() < COPY_BYTES_MAX {
            self.tail.put_slice(&entry);
        } else {
            self.parts.push_back(self.tail.split().freeze());
            self.parts.push_back(entry);
        }
    }

    /// Keeps `memory` until all frames so far are written. Otherwise a broker that stops reading
    /// would let timed-out sends pile up here.
    pub fn hold_until_written(&mut self, memory: Reservation) {
        let queued = self.parts.iter().map(Bytes::len).sum::<usize>() + self.tail.len();
        if queued > 0 {
            self.held.push_back((self.written + queued as u64, memory));
        }
    }

    pub fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        if !self.needs_flush {
            return Poll::Ready(Ok(()));
        }
        while !self.parts.is_empty() || !self.tail.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let parts = self.parts.iter().map(|part| &part[..]);
            let mut count = 0;
            for (slice, part) in slices.iter_mut().zip(parts.chain([&self.tail[..]])) {
                *slice = IoSlice::new(part);
                count += 1;
            }
            match ready!(Pin::new(&mut *stream).poll_write_vectored(cx, &slices[..count]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.advance(written),
            }
        }
        ready!(Pin::new(stream).poll_flush(cx))?;
        self.needs_flush = false;
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, mut written: usize) {
        self.written += written as u64;
        while (self.held.front()).is_some_and(|(end, _)| *end <= self.written) {
            self.held.pop_front();
        }
        while let Some(part) = self.parts.front_mut() {
            if written < part.len() {
                return part.advance(written);
            }
            written -= part.len();
            self.parts.pop_front();
        }
        self.tail.advance(written);
    }
}
