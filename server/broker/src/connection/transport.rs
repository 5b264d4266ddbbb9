//! What a connection reads and writes. The methods are those of [`Socket`].

use crate::pipe::Pipe;
use bytes::BytesMut;
use hulse_util::tls::Socket;
use std::future::poll_fn;
use std::io::{self, IoSlice};

pub enum Transport {
    Socket(Socket),
    /// To a client in this process.
    Pipe(Pipe),
}

impl Transport {
    /// The common name of the peer's verified certificate.
    pub fn certificate_name(&self) -> Option<&str> {
        match self {
            Transport::Socket(socket) => socket.peer_certificate()?.common_name(),
            Transport::Pipe(_) => None,
        }
    }

    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Transport::Socket(socket) => socket.readable().await,
            Transport::Pipe(pipe) => poll_fn(|cx| pipe.poll_readable(cx).map(Ok)).await,
        }
    }

    pub async fn writable(&self) -> io::Result<()> {
        match self {
            Transport::Socket(socket) => socket.writable().await,
            Transport::Pipe(pipe) => poll_fn(|cx| pipe.poll_writable(cx).map(Ok)).await,
        }
    }

    pub fn try_read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            Transport::Socket(socket) => socket.try_read_buf(buffer),
            Transport::Pipe(pipe) => pipe.try_read(buffer.capacity() - buffer.len(), buffer),
        }
    }

    pub fn try_write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Transport::Socket(socket) => socket.try_write_vectored(slices),
            Transport::Pipe(pipe) => pipe.try_write(slices),
        }
    }
}
