//! Keeps a session alive: heartbeats, reconnects, watches, and a new session after a loss.

use crate::address::{Address, Provider};
use crate::client::{Client, Link, from_server_path, to_server_path};
use crate::connection::{Changes, Connection, Failure, KeyState, Server, SessionId};
use crate::identity::Identity;
use crate::servers::{ServerState, Servers, Target};
use crate::tls::Tls;
use crate::{Credentials, Options};
use futures_util::StreamExt;
use futures_util::future::{join_all, select_all};
use futures_util::stream::{FuturesUnordered, SelectAll};
use hulse_metadata_store::{MetadataError, MetadataReply, Watches};
use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// The pause after a failed attempt to connect.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The pause after a server has refused a connection.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The least time allowed for one attempt to connect, however short the session timeout is.
const MIN_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// At the start, how long the other servers may take to show their identity after the first has.
const SURVEY_GRACE: Duration = Duration::from_secs(1);
/// How long one etcd server has to resume a session before the next is tried as well.
const HEAD_START: Duration = Duration::from_millis(200);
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
    servers: Servers,
    identity_paths: Vec<String>,
    identity: RefCell<Identity>,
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
        options: &Options,
        prefixes: watch::Receiver<Vec<String>>,
    ) -> Session {
        let timeout = options.session_timeout;
        Session {
            servers: Servers::new(access.address.servers.clone(), options.resolver),
            address: access.address,
            tls: access.tls,
            credentials: access.credentials,
            batch_operations_max: access.batch_operations_max,
            requested_timeout: timeout,
            granted_timeout: Cell::new(timeout),
            identity_paths: options.identity_paths.clone(),
            identity: RefCell::default(),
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
        self.servers.resolve().await;
        loop {
            let opened = match failures % self.servers.all().len() {
                0 => {
                    async {
                        self.survey().await?;
                        self.open().await
                    }
                    .await
                }
                _ => self.open().await,
            };
            match opened {
                Err(reason @ (Failure::Unavailable(_) | Failure::Expired))
                    if Instant::now() < deadline =>
                {
                    failures += 1;
                    if failures == self.servers.all().len() {
                        tracing::warn!("waiting for the metadata store at {reason}");
                    }
                }
                result => return result,
            }
        }
    }

    /// Finds the store's identity among the servers that answer.
    async fn survey(&self) -> Result<(), Failure> {
        let (targets, mut found) = (self.servers.all(), Vec::new());
        if targets.len() == 1 || self.identity_paths.is_empty() {
            return Ok(());
        }
        let probes = targets
            .iter()
            .map(async |target| (target, self.probe(target).await));
        let (mut probes, mut until) = (
            FuturesUnordered::from_iter(probes),
            Instant::now() + self.attempt_timeout(),
        );
        while let Ok(Some((target, result))) = timeout_at(until, probes.next()).await {
            if let Ok(identity) = result {
                until = until.min(Instant::now() + SURVEY_GRACE);
                found.push((target.to_string(), identity));
            }
        }
        match Identity::common(found.iter().map(|it| &it.1)) {
            Some(identity) => _ = self.identity.replace(identity.clone()),
            None if found.is_empty() => {}
            None => {
                sleep(REFUSAL_DELAY).await;
                let names = Vec::from_iter(found.into_iter().map(|it| it.0)).join(", ");
                let keys = self.identity_paths.join(" or ");
                return Err(Failure::Unavailable(format!(
                    "{names}: these servers do not belong to one store, as they differ in {keys}"
                )));
            }
        }
        Ok(())
    }

    /// Tries every server.
    pub async fn server_states(&self) -> Vec<ServerState> {
        self.servers.resolve().await;
        let states = self
            .servers
            .all()
            .into_iter()
            .map(async |target| ServerState {
                is_up: within(MIN_ATTEMPT_TIMEOUT, self.probe(&target))
                    .await
                    .is_ok(),
                address: target.address(),
            });
        join_all(states).await
    }

    /// Reads a server's identity in a session of its own.
    async fn probe(&self, target: &Target) -> Result<Identity, Failure> {
        let (server, timeout) = (self.server(target), self.requested_timeout);
        let connection = Connection::open(self.address.provider, server, timeout).await?;
        let (found, id) = (
            self.read_identity(&connection).await,
            connection.session_id(),
        );
        drop(connection);
        // It has no keys, and expires otherwise.
        _ = id.end(server, timeout).await;
        found
    }

    async fn read_identity(&self, connection: &Connection) -> Result<Identity, Failure> {
        Identity::read(connection, &self.address.root, &self.identity_paths).await
    }

    /// Fails for a server of another store.
    async fn recognize(&self, target: &Target, found: Identity) -> Result<(), Failure> {
        let difference = self.identity.borrow().difference(&found);
        let Some(difference) = difference else {
            self.identity.replace(found);
            return Ok(());
        };
        let reason =
            format!("it belongs to another metadata store than this process does: {difference}");
        tracing::error!("refusing the server {target}: {reason}");
        sleep(REFUSAL_DELAY).await;
        Err(Failure::Unavailable(reason))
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
            tracing::warn!(servers = ?self.servers.names(), "lost the metadata session: {reason}");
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
        for _ in self.servers.all() {
            if self.end_once().await.is_ok() {
                return;
            }
        }
        tracing::warn!(
            servers = ?self.servers.names(),
            "could not end the metadata session; its ephemeral keys remain until it times out"
        );
    }

    async fn end_once(&self) -> Result<(), Failure> {
        let id = self.id.borrow().clone();
        if let Some(id) = id {
            let target = self.servers.current();
            self.attempt(id.end(self.server(&target), self.requested_timeout))
                .await?;
        }
        self.id.replace(None);
        Ok(())
    }

    async fn open(&self) -> Result<Connection, Failure> {
        let (started, requested) = (Instant::now(), self.requested_timeout);
        let target = self.servers.current();
        let open = async {
            let connection =
                Connection::open(self.address.provider, self.server(&target), requested).await?;
            self.recognize(&target, self.read_identity(&connection).await?)
                .await?;
            Ok(connection)
        };
        let connection = self.attempt(open).await?;
        let granted = connection.session_timeout();
        if granted != requested {
            tracing::warn!(
                server = %self.servers.current(),
                "the metadata store granted a session timeout of {granted:?} instead of {requested:?}"
            );
        }
        self.id.replace(Some(connection.session_id()));
        self.granted_timeout.set(granted);
        self.deadline.set(started + granted);
        Ok(connection)
    }

    /// Continues the session on the current server. A lease is not bound to one, so with etcd the others are
    /// tried at the same time: a short session would not outlast the wait for a server that is gone.
    async fn resume(&self, id: &SessionId) -> Result<Connection, Failure> {
        let targets = self.servers.in_turn();
        if self.address.provider == Provider::ZooKeeper || targets.len() == 1 {
            return self.resume_at(id, &targets[0]).await;
        }
        let attempts = (0..).zip(&targets).map(|(turn, target)| {
            Box::pin(async move {
                sleep(HEAD_START * turn).await;
                loop {
                    match self.resume_at(id, target).await {
                        // During an election, every server refuses.
                        Err(Failure::Unavailable(_)) => sleep(RETRY_DELAY).await,
                        result => return result,
                    }
                }
            })
        });
        let (result, winner, _) = select_all(attempts).await;
        self.servers.select(&targets[winner]);
        result
    }

    async fn resume_at(&self, id: &SessionId, target: &Target) -> Result<Connection, Failure> {
        let resumed = Connection::resume(id, self.server(target), self.requested_timeout).await;
        let found = match &resumed {
            Ok(connection) => self.read_identity(connection).await?,
            // Another store does not know the session either.
            Err(Failure::Expired) if !self.identity_paths.is_empty() => self.probe(target).await?,
            Err(_) => return resumed,
        };
        self.recognize(target, found).await?;
        resumed
    }

    fn server<'a>(&'a self, target: &'a Target) -> Server<'a> {
        Server {
            target,
            tls: self.tls.as_ref(),
            credentials: self.credentials.as_ref(),
            batch_operations_max: self.batch_operations_max,
        }
    }

    fn attempt_timeout(&self) -> Duration {
        (self.granted_timeout() / 4).max(MIN_ATTEMPT_TIMEOUT)
    }

    /// Limits the time of a call that connects, and moves to the next server if it fails.
    async fn attempt<T>(
        &self,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        match within(self.attempt_timeout(), call).await {
            Err(Failure::Expired) => Err(Failure::Expired),
            Err(failure) => {
                let server = self.servers.current().to_string();
                let reason = format!("{server}: {failure}");
                tracing::debug!("cannot connect to the metadata store at {reason}");
                self.servers.advance().await;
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
                result = self.learn_identity(&connection) => result,
            };
            self.link.send_replace(Link::default());
            drop(connection);
            if matches!(failure, Failure::Expired) {
                return;
            }
            tracing::warn!(
                server = %self.servers.current(),
                "disconnected from the metadata store: {failure}"
            );
            self.servers.advance().await;
            sleep(RETRY_DELAY).await;
            connection = loop {
                let started = Instant::now();
                match self.attempt(self.resume(&id)).await {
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
            // Leaves most of the session timeout for another server.
            within(session_timeout / 3, connection.heartbeat()).await?;
            self.deadline.set(sent + session_timeout);
            sleep_until(sent + session_timeout / HEARTBEATS_PER_TIMEOUT).await;
        }
    }

    /// The keys are written when the cluster first starts, which may be after this connection was made.
    async fn learn_identity(&self, connection: &Connection) -> Result<Infallible, Failure> {
        loop {
            sleep(connection.session_timeout() / HEARTBEATS_PER_TIMEOUT).await;
            if let Ok(found) = self.read_identity(connection).await {
                self.identity.replace(found);
            }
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
                tracing::info!(server = %self.servers.current(), "connected to the metadata store");
                notify(MetadataReply::SessionEstablished);
            }
            loop {
                tokio::select! {
                    Ok(()) = prefixes.changed() => break,
                    Some(change) = changes.next() => {
                        let (path, state) = change?;
                        if let Some(path) = from_server_path(root, &path) {
                            notify(notification(path, state));
                        }
                    }
                    else => std::future::pending().await,
                }
            }
        }
    }
}

fn notification(path: String, state: KeyState) -> MetadataReply {
    match state {
        KeyState::Unknown => MetadataReply::Changed { path },
        KeyState::Known(found) => MetadataReply::Got {
            op_id: 0,
            path,
            result: Ok(found),
        },
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let no_answer = |_| Failure::Unavailable(format!("no answer within {limit:?}"));
    timeout(limit, call).await.map_err(no_answer)?
}
