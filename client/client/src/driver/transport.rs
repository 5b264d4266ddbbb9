//! Opens TCP connections, with or without TLS.

use crate::{Error, ErrorKind, Result};
use std::fmt::Display;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

#[cfg(feature = "tls")]
pub(crate) use hulse_util::tls::{Connector, Stream};

#[cfg(not(feature = "tls"))]
#[derive(Clone)]
pub(crate) enum Connector {}

#[cfg(not(feature = "tls"))]
pub(crate) type Stream = TcpStream;

/// Timeout of one connection attempt, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to a `host:port`.
pub(super) async fn open(address: &str, tls: Option<&Connector>) -> Result<Stream> {
    let opening = async {
        let socket = TcpStream::connect(address).await;
        let socket = socket.and_then(|socket| socket.set_nodelay(true).map(|()| socket));
        let socket = socket.map_err(|error| unreachable(address, error))?;
        start(address, socket, tls).await
    };
    let too_slow = |_| unreachable(address, format!("timed out after {CONNECT_TIMEOUT:?}"));
    timeout(CONNECT_TIMEOUT, opening).await.map_err(too_slow)?
}

#[cfg(feature = "tls")]
async fn start(address: &str, socket: TcpStream, tls: Option<&Connector>) -> Result<Stream> {
    let Some(tls) = tls else {
        return Ok(Stream::from(socket));
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    tls.connect(host, socket).await.map_err(|error| {
        let kind = match error.kind() {
            std::io::ErrorKind::InvalidData => ErrorKind::Authentication,
            _ => ErrorKind::Unavailable,
        };
        Error::new(kind, format!("cannot use the broker at {address}: {error}"))
    })
}

#[cfg(not(feature = "tls"))]
async fn start(_: &str, socket: TcpStream, _: Option<&Connector>) -> Result<Stream> {
    Ok(socket)
}

pub(super) fn unreachable(address: &str, reason: impl Display) -> Error {
    let text = format!("cannot reach the broker at {address}: {reason}");
    Error::new(ErrorKind::Unreachable, text)
}
