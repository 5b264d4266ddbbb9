//! One task's connections to bookies.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_client::BookieConnection;
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Request, Status};
use hulse_tls::Connector;
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::{Error, Settings};

/// How long other bookies are preferred after a connection has failed.
const AVOIDANCE: Duration = Duration::from_secs(60);

pub(crate) struct Connections {
    tls: Option<Connector>,
    frame_bytes_max: usize,
    timeout: Duration,
    open: BTreeMap<String, (Address, BookieConnection)>,
    failed_at: BTreeMap<String, Instant>,
}

impl Connections {
    pub(crate) fn new(settings: &Settings) -> Result<Connections, Error> {
        let tls = settings.tls.as_ref().map(Connector::new).transpose();
        Ok(Connections {
            tls: tls.map_err(|error| Error::Failed(error.to_string()))?,
            frame_bytes_max: settings.frame_bytes_max,
            timeout: settings.request_timeout,
            open: BTreeMap::new(),
            failed_at: BTreeMap::new(),
        })
    }

    pub(crate) fn has_failed_recently(&self, id: &str) -> bool {
        (self.failed_at.get(id)).is_some_and(|at| at.elapsed() < AVOIDANCE)
    }

    /// Frees the buffers and sockets.
    pub(crate) fn close_all(&mut self) {
        self.open.clear();
    }

    /// Sends requests to a registered bookie and returns their results in order.
    pub(crate) async fn exchange(
        &mut self,
        bookies: &Bookies,
        id: &str,
        requests: &[Request],
    ) -> Result<Vec<Result<Bytes, Status>>, String> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let address = bookies.get(id).and_then(|bookie| bookie.address.as_ref());
        let address = address.ok_or_else(|| format!("{id} is not registered"))?;
        let mut reused = self.open.remove(id).filter(|(old, _)| old == address);
        let error = loop {
            let is_reused = reused.is_some();
            let mut connection = match reused.take() {
                Some((_, connection)) => connection,
                None => {
                    BookieConnection::new(address.clone(), self.tls.clone(), self.frame_bytes_max)
                }
            };
            match tokio::time::timeout(self.timeout, connection.exchange(requests)).await {
                Ok(Ok(results)) => {
                    self.open
                        .insert(id.to_owned(), (address.clone(), connection));
                    return Ok(results);
                }
                // The bookie may have restarted since the last use.
                Ok(Err(_)) if is_reused => {}
                Ok(Err(error)) => break error.to_string(),
                Err(_) => break format!("no answer within {:?}", self.timeout),
            }
        };
        self.failed_at.insert(id.to_owned(), Instant::now());
        Err(format!("{id}: {error}"))
    }
}
