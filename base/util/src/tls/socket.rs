//! A connection with the readiness interface of `TcpStream`, for event loops that write from their
//! own queues. Without TLS, each call goes straight to the socket.

use crate::tls::stream::Transport;
use crate::tls::{PeerCertificate, Stream};
use bytes::{Buf, BytesMut};
use std::cell::RefCell;
use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A whole record, so that a read rarely yields nothing.
const READ_BYTES_MIN: usize = 17 * 1024;

const READ_BYTES_MAX: usize = 128 * 1024;

thread_local! {
    /// rustls reads 4 KiB at a time, so it is fed from here. Idle connections hold no such buffer.
    static CIPHERTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES_MAX]);
}

/// A TCP connection, with or without TLS.
#[derive(Debug)]
pub struct Socket {
    tcp: TcpStream,
    tls: Option<Box<Tls>>,
}

#[derive(Debug)]
struct Tls {
    connection: rustls::Connection,
    certificate: Option<PeerCertificate>,
    /// Plaintext that did not fit the reader's buffer: at most two records.
    overflow: BytesMut,
    /// Nothing more can be read from the peer.
    is_closed: bool,
    /// Plaintext bytes that are encrypted but not yet reported as written.
    unreported: usize,
}

impl From<TcpStream> for Socket {
    fn from(tcp: TcpStream) -> Socket {
        Socket { tcp, tls: None }
    }
}

/// Takes over a stream that has not been read or written since its handshake.
impl From<Stream> for Socket {
    fn from(stream: Stream) -> Socket {
        let (buffered, connection) = match stream.transport {
            Transport::Plain(tcp) => return tcp.into(),
            Transport::Tls(stream) => match *stream {
                TlsStream::Server(stream) => {
                    let (buffered, connection) = stream.into_inner();
                    (buffered, connection.into())
                }
                TlsStream::Client(stream) => {
                    let (buffered, connection) = stream.into_inner();
                    (buffered, connection.into())
                }
            },
        };
        let mut tls = Box::new(Tls {
            connection,
            certificate: stream.certificate,
            overflow: BytesMut::new(),
            is_closed: false,
            unreported: 0,
        });
        // The first data may have arrived with the end of the handshake.
        if tls
            .decrypt(buffered.buffer(), &mut BytesMut::new())
            .is_err()
        {
            tls.is_closed = true;
        }
        Socket {
            tcp: buffered.into_inner(),
            tls: Some(tls),
        }
    }
}

impl Socket {
    /// The verified certificate of the client, on an accepted connection.
    pub fn peer_certificate(&self) -> Option<&PeerCertificate> {
        self.tls.as_ref()?.certificate.as_ref()
    }

    /// Waits until a read may succeed. Cancel safe.
    #[inline]
    pub async fn readable(&self) -> io::Result<()> {
        match &self.tls {
            Some(tls) if tls.is_closed || !tls.overflow.is_empty() => Ok(()),
            _ => self.tcp.readable().await,
        }
    }

    /// Waits until a write may succeed. Cancel safe.
    #[inline]
    pub fn writable(&self) -> impl Future<Output = io::Result<()>> + Send {
        self.tcp.writable()
    }

    /// Reads into the spare capacity of `buffer`, which must have some. Returns 0 at the end of
    /// the stream.
    #[inline]
    pub fn try_read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match &mut self.tls {
            None => read_plain(&self.tcp, buffer),
            Some(tls) => tls.read(&self.tcp, buffer),
        }
    }

    /// Returns how many bytes the kernel has accepted, so nothing needs a flush. The next call
    /// must continue with the first byte not reported as written, which may be encrypted already.
    #[inline]
    pub fn try_write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.tcp.try_write_vectored(slices),
            Some(tls) => tls.write(&self.tcp, slices),
        }
    }

    /// Ends TLS without waiting, and returns the socket for closing.
    pub fn into_tcp(self) -> TcpStream {
        if let Some(mut tls) = self.tls {
            tls.connection.send_close_notify();
            let _ = tls.send(&self.tcp);
        }
        self.tcp
    }
}

/// A read that leaves room has drained the socket, so its readiness is cleared without a second
/// system call. Tokio's `poll_read` does the same, but its `try_read` does not.
fn read_plain(tcp: &TcpStream, buffer: &mut BytesMut) -> io::Result<usize> {
    let (room, mut drained) = (spare(buffer), None);
    let result = tcp.try_io(Interest::READABLE, || match tcp.try_read_buf(buffer)? {
        count if cfg!(unix) && (1..room).contains(&count) => {
            drained = Some(count);
            Err(ErrorKind::WouldBlock.into())
        }
        count => Ok(count),
    });
    drained.map_or(result, Ok)
}

fn spare(buffer: &BytesMut) -> usize {
    buffer.capacity() - buffer.len()
}

impl Tls {
    fn read(&mut self, tcp: &TcpStream, buffer: &mut BytesMut) -> io::Result<usize> {
        let before = buffer.len();
        if !self.overflow.is_empty() {
            let count = self.overflow.len().min(spare(buffer));
            buffer.extend_from_slice(&self.overflow[..count]);
            self.overflow.advance(count);
            if self.overflow.is_empty() {
                self.overflow = BytesMut::new();
            }
        } else if !self.is_closed {
            CIPHERTEXT.with_borrow_mut(|ciphertext| {
                let size = spare(buffer).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
                let count = tcp.try_read(&mut ciphertext[..size])?;
                self.is_closed = count == 0;
                self.decrypt(&ciphertext[..count], buffer)
            })?;
        }
        match buffer.len() - before {
            0 if !self.is_closed => Err(ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    /// Decrypts all complete records, without growing `buffer`.
    fn decrypt(&mut self, mut ciphertext: &[u8], buffer: &mut BytesMut) -> io::Result<()> {
        loop {
            let state = (self.connection.process_new_packets())
                .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
            let mut reader = self.connection.reader();
            while let Ok(plaintext @ [_, ..]) = reader.fill_buf() {
                let count = plaintext.len();
                let (fitting, rest) = plaintext.split_at(count.min(spare(buffer)));
                buffer.extend_from_slice(fitting);
                self.overflow.extend_from_slice(rest);
                reader.consume(count);
            }
            self.is_closed |= state.peer_has_closed();
            if ciphertext.is_empty() || self.is_closed {
                return Ok(());
            }
            self.connection.read_tls(&mut ciphertext)?;
        }
    }

    fn write(&mut self, tcp: &TcpStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.unreported == 0 {
            self.send(tcp)?;
            // rustls accepts at most 64 KiB.
            self.unreported = self.connection.writer().write_vectored(slices)?;
        }
        self.send(tcp)?;
        let offered = slices.iter().map(|slice| slice.len()).sum();
        let count = self.unreported.min(offered);
        self.unreported -= count;
        Ok(count)
    }

    fn send(&mut self, tcp: &TcpStream) -> io::Result<()> {
        while self.connection.wants_write() {
            if self.connection.write_tls(&mut NonBlocking(tcp))? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}

struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
