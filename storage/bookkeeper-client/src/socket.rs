//! A connection to a bookie, with its buffers.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Request, Response, start_tls};
use hulse_util::tls::Connector;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Smaller payloads are copied next to their headers, which is cheaper than a slice of their own.
const SHARED_PAYLOAD_BYTES_MIN: usize = 4096;

const SLICES_PER_WRITE: usize = 64;
const BUFFER_BYTES: usize = 64 * 1024;
const READ_BYTES_MIN: usize = 4096;

/// The reads after which the other connections get their turn.
const READS_PER_POLL: usize = 8;

enum Stream {
    Connecting(Pin<Box<dyn Future<Output = io::Result<hulse_util::tls::Stream>> + Send + Sync>>),
    Open(hulse_util::tls::Stream),
}

impl Stream {
    fn poll_open(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<&mut hulse_util::tls::Stream>> {
        match self {
            Stream::Open(stream) => Poll::Ready(Ok(stream)),
            Stream::Connecting(connecting) => {
                *self = Stream::Open(ready!(connecting.as_mut().poll(cx))?);
                // The driver may already have looked for responses in this poll.
                cx.waker().wake_by_ref();
                self.poll_open(cx)
            }
        }
    }
}

async fn open(
    Address { host, port }: Address,
    tls: Option<Connector>,
) -> io::Result<hulse_util::tls::Stream> {
    let mut socket = TcpStream::connect((host.as_str(), port)).await?;
    socket.set_nodelay(true)?;
    let Some(connector) = tls else {
        return Ok(socket.into());
    };
    socket.write_all(&start_tls::request()).await?;
    let length = socket.read_u32().await?;
    let mut response = vec![0; length.min(start_tls::RESPONSE_BYTES_MAX) as usize];
    socket.read_exact(&mut response).await?;
    if length > start_tls::RESPONSE_BYTES_MAX || !start_tls::is_accepted(&response) {
        return Err(io::Error::other(
            "it refused TLS; is its tlsProviderFactoryClass set?",
        ));
    }
    connector.connect(&host, socket).await
}

pub(crate) struct Socket {
    stream: Stream,
    input: BytesMut,
    /// The unsent bytes are `chunks`, then `tail`.
    chunks: VecDeque<Bytes>,
    tail: BytesMut,
}

impl Socket {
    pub(crate) fn connect(address: Address, tls: Option<Connector>) -> Socket {
        let connecting = async { tokio::time::timeout(CONNECT_TIMEOUT, open(address, tls)).await? };
        Socket {
            stream: Stream::Connecting(Box::pin(connecting)),
            input: BytesMut::new(),
            chunks: VecDeque::new(),
            tail: BytesMut::new(),
        }
    }

    pub(crate) fn queue(&mut self, request: &Request) {
        // Growing the tail would copy it, and keep the memory of the largest burst.
        if self.tail.capacity() - self.tail.len() < 2 * SHARED_PAYLOAD_BYTES_MIN {
            if !self.tail.is_empty() {
                self.chunks.push_back(self.tail.split().freeze());
            }
            self.tail.reserve(BUFFER_BYTES);
        }
        match request.encode(&mut self.tail) {
            None => {}
            Some(rest) if rest.len() < SHARED_PAYLOAD_BYTES_MIN => {
                self.tail.extend_from_slice(rest)
            }
            Some(rest) => self
                .chunks
                .extend([self.tail.split().freeze(), rest.clone()]),
        }
    }

    /// Writes as much as the socket takes. After an error the socket must be dropped.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while !self.chunks.is_empty() || !self.tail.is_empty() {
            let Poll::Ready(stream) = self.stream.poll_open(cx)? else {
                break;
            };
            let mut slices = [IoSlice::new(&[]); SLICES_PER_WRITE];
            let parts = self
                .chunks
                .iter()
                .map(|chunk| &chunk[..])
                .chain([&self.tail[..]]);
            let count = SLICES_PER_WRITE.min(self.chunks.len() + 1);
            for (slice, part) in slices.iter_mut().zip(parts) {
                *slice = IoSlice::new(part);
            }
            match Pin::new(stream).poll_write_vectored(cx, &slices[..count])? {
                Poll::Pending => break,
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(written) => self.consume(written),
            }
        }
        // TLS may have accepted more than the socket did.
        if let Stream::Open(stream) = &mut self.stream {
            let _ = Pin::new(stream).poll_flush(cx)?;
        }
        Ok(())
    }

    fn consume(&mut self, mut written: usize) {
        while let Some(chunk) = self.chunks.front_mut() {
            if written < chunk.len() {
                return chunk.advance(written);
            }
            written -= chunk.len();
            self.chunks.pop_front();
        }
        self.tail.advance(written);
    }

    /// Passes on the responses that have arrived. After an error the socket must be dropped.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context<'_>,
        frame_bytes_max: usize,
        mut on_response: impl FnMut(Response),
    ) -> io::Result<()> {
        let Poll::Ready(stream) = self.stream.poll_open(cx)? else {
            return Ok(());
        };
        for _ in 0..READS_PER_POLL {
            // The decoder has made room for the rest of a frame whose length it has seen.
            if self.input.len() < READ_BYTES_MIN
                && self.input.capacity() - self.input.len() < READ_BYTES_MIN
            {
                self.input.reserve(BUFFER_BYTES);
            }
            match pin!(stream.read_buf(&mut self.input)).poll(cx)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(io::Error::other("it closed the connection")),
                Poll::Ready(_) => {}
            }
            while let Some(response) =
                Response::decode(&mut self.input, frame_bytes_max).map_err(io::Error::other)?
            {
                on_response(response);
            }
        }
        cx.waker().wake_by_ref();
        Ok(())
    }
}
