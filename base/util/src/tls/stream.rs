//! Connections that are either plain or encrypted.
//!
//! Many peers close without TLS's `close_notify`. That reads as the end of the stream: frames and
//! HTTP messages carry their length, so their reader notices a truncation.

use crate::tls::PeerCertificate;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;

type TlsStream = tokio_rustls::TlsStream<BufReader<TcpStream>>;

/// A TCP connection, with or without TLS. Written bytes may stay buffered until a flush.
#[derive(Debug)]
pub struct Stream {
    pub(crate) transport: Transport,
    pub(crate) certificate: Option<PeerCertificate>,
}

#[derive(Debug)]
pub(crate) enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

/// Evaluates the expression with either kind of transport.
macro_rules! either {
    ($transport:expr, $io:ident => $call:expr) => {
        match $transport {
            Transport::Plain($io) => $call,
            Transport::Tls($io) => $call,
        }
    };
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream {
            transport: Transport::Plain(socket),
            certificate: None,
        }
    }
}

impl Stream {
    pub(crate) fn tls(stream: TlsStream, certificate: Option<PeerCertificate>) -> Stream {
        Stream {
            transport: Transport::Tls(Box::new(stream)),
            certificate,
        }
    }

    /// The socket, for its addresses and options.
    pub fn tcp(&self) -> &TcpStream {
        match &self.transport {
            Transport::Plain(socket) => socket,
            Transport::Tls(stream) => stream.get_ref().0.get_ref(),
        }
    }

    /// Whether the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        matches!(self.transport, Transport::Tls(_))
    }

    /// The verified certificate of the client, on an accepted connection.
    pub fn peer_certificate(&self) -> Option<&PeerCertificate> {
        self.certificate.as_ref()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = either!(&mut self.transport, io => Pin::new(io).poll_read(context, into));
        match ready!(read) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(&mut self.transport, io => Pin::new(io).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(&mut self.transport, io => Pin::new(io).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        either!(&self.transport, io => io.is_write_vectored())
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(&mut self.transport, io => Pin::new(io).poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(&mut self.transport, io => Pin::new(io).poll_shutdown(context))
    }
}
