//! One task's connections to bookies. Each is used only once its peer is known to be the bookie.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_client::BookieConnection;
use hulse_bookkeeper_wire::extensions::{decode_identity, identity_request};
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Request, Status};
use hulse_util::tls::Connector;
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::{Error, Settings, Store};

/// How long other bookies are preferred after a connection has failed.
const AVOIDANCE: Duration = Duration::from_secs(60);

type Results = Vec<Result<Bytes, Status>>;

struct Open {
    address: Address,
    identity: Option<String>,
    connection: BookieConnection,
}

pub(crate) struct Connections {
    store: Store,
    tls: Option<Connector>,
    frame_bytes_max: usize,
    timeout: Duration,
    open: BTreeMap<String, Open>,
    failures: BTreeMap<String, (Instant, String)>,
}

impl Connections {
    pub(crate) fn new(store: &Store, settings: &Settings) -> Result<Connections, Error> {
        let tls = settings.tls.as_ref().map(Connector::new).transpose();
        Ok(Connections {
            store: store.clone(),
            tls: tls.map_err(|error| Error::Failed(error.to_string()))?,
            frame_bytes_max: settings.frame_bytes_max,
            timeout: settings.request_timeout,
            open: BTreeMap::new(),
            failures: BTreeMap::new(),
        })
    }

    /// The same settings without connections.
    pub(crate) fn unconnected(&self) -> Connections {
        Connections {
            store: self.store.clone(),
            tls: self.tls.clone(),
            open: BTreeMap::new(),
            failures: BTreeMap::new(),
            ..*self
        }
    }

    pub(crate) fn recent_failure(&self, id: &str) -> Option<&str> {
        let (at, reason) = self.failures.get(id)?;
        (at.elapsed() < AVOIDANCE).then_some(reason)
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
    ) -> Result<Results, String> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let bookie = bookies
            .get(id)
            .and_then(|it| Some((it.address.as_ref()?, &it.identity)));
        let (address, identity) = bookie.ok_or_else(|| format!("{id} is not registered"))?;
        let is_current = |old: &Open| old.address == *address && old.identity == *identity;
        let mut reused = self.open.remove(id).filter(is_current);
        let error = loop {
            let is_reused = reused.is_some();
            let attempt = async {
                let mut open = match reused.take() {
                    Some(open) => open,
                    None => self.connect(id, address, identity).await?,
                };
                let results = open.connection.exchange(requests).await;
                Ok::<_, String>((results.map_err(|error| error.to_string())?, open))
            };
            match tokio::time::timeout(self.timeout, attempt).await {
                Ok(Ok((results, open))) => {
                    self.open.insert(id.to_owned(), open);
                    self.failures.remove(id);
                    return Ok(results);
                }
                // The bookie may have restarted since the last use.
                Ok(Err(_)) if is_reused => {}
                Ok(Err(error)) => break error,
                Err(_) => break format!("no answer within {:?}", self.timeout),
            }
        };
        let reason = format!("{id}: {error}");
        (self.failures).insert(id.to_owned(), (Instant::now(), reason.clone()));
        Err(reason)
    }

    /// Connects to an address and asks who is there.
    pub(crate) async fn identify(
        &self,
        address: &Address,
    ) -> Result<(BookieConnection, Option<String>), String> {
        let mut connection =
            BookieConnection::new(address.clone(), self.tls.clone(), self.frame_bytes_max);
        let answers = connection.exchange(&[identity_request()]).await;
        match answers.map_err(|error| error.to_string())?.remove(0) {
            Err(status @ Status::UNAUTHORIZED) => Err(format!("{status}; does it require TLS?")),
            answer => Ok((connection, decode_identity(answer))),
        }
    }

    async fn connect(
        &self,
        id: &str,
        address: &Address,
        expected: &Option<String>,
    ) -> Result<Open, String> {
        let (connection, identity) = self.identify(address).await?;
        if identity.is_none() || identity != *expected {
            // A bookie registers before it serves, so a reading after its answer shows it.
            let bookies = Bookies::read(&self.store).await;
            let bookies = bookies.map_err(|error| error.to_string())?;
            let bookie = bookies
                .get(id)
                .filter(|it| it.address.as_ref() == Some(address));
            if bookie.is_none_or(|bookie| bookie.identity != identity) {
                let found = identity.as_deref().unwrap_or("another bookie");
                return Err(format!("{found} answers at {address} instead"));
            }
            if let Some(rival) = bookies.rival(id).filter(|_| identity.is_none()) {
                return Err(format!("{rival} has registered {address} too"));
            }
        }
        Ok(Open {
            address: address.clone(),
            identity,
            connection,
        })
    }
}
