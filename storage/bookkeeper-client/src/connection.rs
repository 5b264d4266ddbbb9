//! Requests to one chosen bookie, for programs that copy entries between bookies.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use bytes::Bytes;
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Request, Response, Status};
use hulse_util::tls::Connector;

use crate::socket::Socket;

/// A connection to a bookie. It is established by the first exchange.
pub struct BookieConnection {
    socket: Socket,
    frame_bytes_max: usize,
}

impl BookieConnection {
    /// With `tls`, a bookie that refuses TLS is not used.
    #[must_use]
    pub fn new(address: Address, tls: Option<Connector>, frame_bytes_max: usize) -> Self {
        BookieConnection {
            socket: Socket::connect(address, tls),
            frame_bytes_max,
        }
    }

    /// Sends requests for distinct entries and returns their results in the same order. An add's
    /// result has no bytes. The caller limits the time.
    ///
    /// # Errors
    /// The connection failed. It must be dropped then, and also if this future is cancelled.
    pub async fn exchange(
        &mut self,
        requests: &[Request],
    ) -> io::Result<Vec<Result<Bytes, Status>>> {
        let mut pending = BTreeMap::new();
        for (index, request) in requests.iter().enumerate() {
            let key = match request {
                Request::Add { entry, .. } => (true, entry.header().ledger, entry.header().entry),
                Request::Read { ledger, entry, .. } => (false, *ledger, *entry),
            };
            pending.insert(key, index);
            self.socket.queue(request);
        }
        let mut results = vec![Err(Status::IO); requests.len()];
        poll_fn(|cx| {
            self.socket.flush(cx)?;
            self.socket.receive(cx, self.frame_bytes_max, |response| {
                let (key, result) = match response {
                    Response::Add {
                        ledger,
                        entry,
                        result,
                    } => ((true, ledger, entry), result.map(|()| Bytes::new())),
                    Response::Read {
                        ledger,
                        entry,
                        result,
                    } => ((false, ledger, entry), result),
                };
                if let Some(index) = pending.remove(&key) {
                    results[index] = result;
                }
            })?;
            match pending.is_empty() {
                true => Poll::Ready(io::Result::Ok(())),
                false => Poll::Pending,
            }
        })
        .await?;
        Ok(results)
    }
}
