//! Keeps a session alive: heartbeats, reconnects, watches, and a new session after a loss.

use crate::Credentials;
use crate::address::Address;
use crate::client::{Client, Link, from_server_path, to_server_path};
use crate::connection::{Changes, Connection, Failure, Server, SessionId};
use crate::tls::Tls;
use futures_util::StreamExt;
use futures_util::stream::SelectAll;
use hulse_metadata_store::{MetadataError, MetadataReply, Watches};
use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The pause after a failed attempt to connect.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The pause after a server has refused a connection.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The least time allowed for one attempt to connect, however short the session timeout is.
const MIN_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const HEARTBEATS_PER_TIMEOUT: u32 = 10;

/// How to reach one store.
pub(crate) struct Access {
    pub address: Address,
    pub tls: Option<Tls>,
    pub credentials: Option<Credentials>,
    pub batch_operations_max: usize,
}

/// The current session with one store.
pub(crate) struct Session {
    address: Address,
    tls: Option<Tls>,
    credentials: Option<Credentials>,
    batch_operations_max: usize,
    requested_timeout: Duration,
    granted_timeout: Cell<Duration>,
    /// Modulo the number of servers, the server in use.
    server: Cell<usize>,
    id: RefCell<Option<SessionId>>,
    /// The server cannot expire the session before this time, because it is measured from when
    /// the last acknowledged heartbeat was sent.
    deadline: Cell<Instant>,
    link: watch::Sender<Link>,
    prefixes: watch::Receiver<Vec<String>>,
}

impl Session {
    pub fn new(
        access: Access,
        timeout: Duration,
        prefixes: watch::Receiver<Vec<String>>,
    ) -> Session {
        Session {
            address: access.address,
            tls: access.tls,
            credentials: access.credentials,
            batch_operations_max: access.batch_operations_max,
            requested_timeout: timeout,
            granted_timeout: Cell::new(timeout),
            // Spreads brokers over the servers.
            server: Cell::new(usize::from(RandomState::new().hash_one(0) as u16)),
            id: RefCell::new(None),
            deadline: Cell::new(Instant::now()),
            link: watch::Sender::default(),
            prefixes,
        }
    }

    pub fn client(&self) -> Client {
        Client::new(self.address.root.clone(), self.link.subscribe())
    }

    pub fn granted_timeout(&self) -> Duration {
        self.granted_timeout.get()
    }

    /// Opens the first session. Returns a refusal at once, and any other failure after `limit`.
    pub async fn open_within(&self, limit: Duration) -> Result<Connection, Failure> {
        let (deadline, mut failures) = (Instant::now() + limit, 0);
        loop {
            match self.open().await {
                Err(reason @ (Failure::Unavailable(_) | Failure::Expired))
                    if Instant::now() < deadline =>
                {
                    failures += 1;
                    if failures == self.address.servers.len() {
                        tracing::warn!("waiting for the metadata store at {reason}");
                    }
                }
                result => return result,
            }
        }
    }

    /// Serves `connection` and its successors, and passes notifications to `notify`.
    /// `restart` gives up the current session.
    pub async fn run(
        &self,
        connection: Connection,
        restart: &Notify,
        notify: &dyn Fn(MetadataReply),
    ) -> Infallible {
        let (mut connection, mut is_first) = (connection, true);
        loop {
            let reason = tokio::select! {
                biased;
                () = self.wait_for_deadline() => "there was no contact for the session timeout",
                () = restart.notified() => "this process ended it",
                () = self.keep(connection, is_first, notify) => "the server expired it",
            };
            tracing::warn!(servers = ?self.address.servers, "lost the metadata session: {reason}");
            self.link.send_replace(Link::default());
            notify(MetadataReply::SessionLost);
            // The server may still hold the lost session, for example after its own restart.
            while self.end_once().await.is_err() {}
            connection = loop {
                if let Ok(connection) = self.open().await {
                    break connection;
                }
            };
            is_first = false;
        }
    }

    /// Ends the session, trying each server once.
    pub async fn end(&self) {
        self.link.send_replace(Link::default());
        for _ in &self.address.servers {
            if self.end_once().await.is_ok() {
                return;
            }
        }
        tracing::warn!(
            servers = ?self.address.servers,
            "could not end the metadata session; its ephemeral keys remain until it times out"
        );
    }

    async fn end_once(&self) -> Result<(), Failure> {
        let id = self.id.borrow().clone();
        if let Some(id) = id {
            self.attempt(id.end(self.target(), self.requested_timeout))
                .await?;
        }
        self.id.replace(None);
        Ok(())
    }

    async fn open(&self) -> Result<Connection, Failure> {
        let (started, requested) = (Instant::now(), self.requested_timeout);
        let open = Connection::open(self.address.provider, self.target(), requested);
        let connection = self.attempt(open).await?;
        let granted = connection.session_timeout();
        if granted != requested {
            tracing::warn!(
                server = self.server(),
                "the metadata store granted a session timeout of {granted:?} instead of {requested:?}"
            );
        }
        self.id.replace(Some(connection.session_id()));
        self.granted_timeout.set(granted);
        self.deadline.set(started + granted);
        Ok(connection)
    }

    fn target(&self) -> Server<'_> {
        Server {
            address: self.server(),
            tls: self.tls.as_ref(),
            credentials: self.credentials.as_ref(),
            batch_operations_max: self.batch_operations_max,
        }
    }

    fn server(&self) -> &str {
        &self.address.servers[self.server.get() % self.address.servers.len()]
    }

    /// Limits the time of a call that connects, and moves to the next server if it fails.
    async fn attempt<T>(
        &self,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let limit = (self.granted_timeout() / 4).max(MIN_ATTEMPT_TIMEOUT);
        match within(limit, call).await {
            Err(Failure::Expired) => Err(Failure::Expired),
            Err(failure) => {
                let server = self.server().to_owned();
                let reason = format!("{server}: {failure}");
                tracing::debug!("cannot connect to the metadata store at {reason}");
                self.server.update(|server| server + 1);
                let Failure::Rejected(MetadataError::Io(_, cause)) = failure else {
                    sleep(RETRY_DELAY).await;
                    return Err(Failure::Unavailable(reason));
                };
                tracing::warn!(server, "the metadata store refused the connection: {cause}");
                // Checking a password is expensive for the server.
                sleep(REFUSAL_DELAY).await;
                Err(MetadataError::Io(server, cause).into())
            }
            connected => connected,
        }
    }

    async fn wait_for_deadline(&self) {
        while Instant::now() < self.deadline.get() {
            sleep_until(self.deadline.get()).await;
        }
    }

    /// Returns when a server says that the session has expired.
    async fn keep(&self, connection: Connection, is_first: bool, notify: &dyn Fn(MetadataReply)) {
        let id = connection.session_id();
        let (mut connection, mut announce) = (Rc::new(connection), !is_first);
        loop {
            let Err(failure) = tokio::select! {
                biased;
                result = self.send_heartbeats(&connection) => result,
                result = self.serve(&connection, announce, notify) => result,
            };
            self.link.send_replace(Link::default());
            drop(connection);
            if matches!(failure, Failure::Expired) {
                return;
            }
            tracing::warn!(
                server = self.server(),
                "disconnected from the metadata store: {failure}"
            );
            self.server.update(|server| server + 1);
            sleep(RETRY_DELAY).await;
            connection = loop {
                let started = Instant::now();
                let resume = Connection::resume(&id, self.target(), self.requested_timeout);
                match self.attempt(resume).await {
                    Ok(connection) => {
                        self.deadline.set(started + connection.session_timeout());
                        break Rc::new(connection);
                    }
                    Err(Failure::Expired) => return,
                    Err(_) => {}
                }
            };
            announce = true;
        }
    }

    async fn send_heartbeats(&self, connection: &Connection) -> Result<Infallible, Failure> {
        let session_timeout = connection.session_timeout();
        loop {
            let sent = Instant::now();
            // Leaves part of the session timeout for another server.
            within(session_timeout / 2, connection.heartbeat()).await?;
            self.deadline.set(sent + session_timeout);
            sleep_until(sent + session_timeout / HEARTBEATS_PER_TIMEOUT).await;
        }
    }

    /// Sets the watches, makes the connection available to requests and forwards changes.
    async fn serve(
        &self,
        connection: &Rc<Connection>,
        mut announce: bool,
        notify: &dyn Fn(MetadataReply),
    ) -> Result<Infallible, Failure> {
        let root = &self.address.root;
        let mut prefixes = self.prefixes.clone();
        let mut watched = Watches::default();
        let mut changes = SelectAll::<Changes>::new();
        loop {
            let wanted = prefixes.borrow_and_update().clone();
            for prefix in &wanted {
                if !watched.covers(prefix) {
                    changes.push(connection.watch(&to_server_path(root, prefix)).await?);
                    watched.watch(prefix)?;
                }
            }
            self.link.send_replace(Link {
                connection: Some(Rc::clone(connection)),
                watches: wanted.len(),
            });
            if std::mem::take(&mut announce) {
                tracing::info!(server = self.server(), "connected to the metadata store");
                notify(MetadataReply::SessionEstablished);
            }
            loop {
                tokio::select! {
                    Ok(()) = prefixes.changed() => break,
                    Some(change) = changes.next() => {
                        if let Some(path) = from_server_path(root, &change?) {
                            notify(MetadataReply::Changed { path });
                        }
                    }
                    else => std::future::pending().await,
                }
            }
        }
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let no_answer = |_| Failure::Unavailable(format!("no answer within {limit:?}"));
    timeout(limit, call).await.map_err(no_answer)?
}
