//! Encoded responses that wait to be sent.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

use crate::entry::EncodedEntry;

/// Copying fewer bytes than this is cheaper than a slice of their own in a vectored write.
const SHARED_BYTES_MIN: usize = 512;

/// A queue of bytes. Read it through [`Buf`].
#[derive(Debug, Default)]
pub struct Output {
    chunks: VecDeque<Bytes>,
    chunk_bytes: usize,
    /// Follows the chunks.
    pub(super) tail: BytesMut,
}

impl Output {
    pub(super) fn put_entry(&mut self, entry: EncodedEntry) {
        entry.put_head(&mut self.tail);
        self.put_shared(entry.into_tail());
    }

    pub(super) fn put_shared(&mut self, bytes: Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.tail.extend_from_slice(&bytes);
            return;
        }
        self.chunk_bytes += self.tail.len() + bytes.len();
        if !self.tail.is_empty() {
            self.chunks.push_back(self.tail.split().freeze());
        }
        self.chunks.push_back(bytes);
    }

    /// Avoids an allocation for each of many small heads.
    pub(super) fn reserve_head(&mut self) {
        if self.tail.capacity() - self.tail.len() < 128 {
            self.tail.reserve(4096);
        }
    }
}

impl Buf for Output {
    fn remaining(&self) -> usize {
        self.chunk_bytes + self.tail.len()
    }

    fn chunk(&self) -> &[u8] {
        self.chunks.front().map_or(&self.tail[..], |chunk| chunk)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let tail = (!self.tail.is_empty()).then_some(&self.tail[..]);
        let chunks = self.chunks.iter().map(|chunk| &chunk[..]).chain(tail);
        let mut count = 0;
        for (slice, chunk) in slices.iter_mut().zip(chunks) {
            *slice = IoSlice::new(chunk);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(chunk) = self.chunks.front_mut() {
            let taken = count.min(chunk.len());
            chunk.advance(taken);
            self.chunk_bytes -= taken;
            count -= taken;
            if !chunk.is_empty() {
                return;
            }
            self.chunks.pop_front();
        }
        self.tail.advance(count);
    }
}
