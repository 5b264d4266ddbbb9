//! The public handle and the thread behind it.

use crate::address::Address;
use crate::connection::Failure;
use crate::driver::{Command, Driver, Notification};
use crate::routing::{CONFIGURATION_PATHS, Router};
use crate::servers::ServerState;
use crate::session::{Access, Session};
use crate::tls::{Tls, TlsOptions};
use futures_util::future::{OptionFuture, join};
use hulse_metadata_store::{
    MetadataError, MetadataRequest, MetadataStore, OnReplies, Watcher, path,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// ZooKeeper's protocol has 31 bits for a timeout in milliseconds.
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 24 * 3600);

/// An etcd user.
#[derive(Clone, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names explain the fields")]
pub struct Credentials {
    pub user: String,
    pub password: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Credentials")
            .finish_non_exhaustive()
    }
}

/// The timeouts, TLS settings and credentials of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    unpredictable_function_pointer_comparisons,
    reason = "only tests compare options"
)]
pub struct Options {
    /// `metadataStoreSessionTimeoutMillis`. The server may grant another value.
    pub session_timeout: Duration,
    /// `metadataStoreOperationTimeoutSeconds`: the limit for a request, including its time in the
    /// queue, and for the first connection.
    pub operation_timeout: Duration,
    /// The most operations that concurrent requests are joined into. With 1, each is sent alone.
    pub batch_operations_max: usize,
    /// Turns TLS on. An `https://` URL does so too, trusting the system's certificates.
    pub tls: Option<TlsOptions>,
    /// The same for the configuration store.
    pub configuration_tls: Option<TlsOptions>,
    /// Used once etcd requires authentication. ZooKeeper has none.
    pub credentials: Option<Credentials>,
    /// The same for the configuration store.
    pub configuration_credentials: Option<Credentials>,
    /// The subtrees that are in the configuration store; by default Pulsar's.
    pub configuration_paths: &'static [&'static str],
    /// Keys that never change. A server that lacks one, or has another value than the others had,
    /// belongs to another store and is not used.
    pub identity_paths: Vec<String>,
    /// Finds all addresses of a server's name.
    pub resolver: crate::servers::Resolver,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            session_timeout: Duration::from_secs(30),
            operation_timeout: Duration::from_secs(30),
            batch_operations_max: crate::batcher::MAX_OPERATIONS,
            tls: None,
            configuration_tls: None,
            credentials: None,
            configuration_credentials: None,
            configuration_paths: &CONFIGURATION_PATHS,
            identity_paths: Vec::new(),
            resolver: crate::servers::look_up,
        }
    }
}

/// Why a store could not be opened.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum ConnectError {
    #[error("{url:?} is not a valid metadata store URL: {reason}")]
    BadUrl { url: String, reason: String },
    #[error("a metadata store timeout must be between 1 ms and 24 days, not {0:?}")]
    BadTimeout(Duration),
    #[error("cannot set up TLS for the metadata store: {0}")]
    Tls(String),
    #[error("cannot connect to the metadata store at {0}")]
    Unreachable(String),
    #[error("the metadata store at {0} refused the connection: {1}")]
    Refused(String, String),
    #[error("cannot read the metadata store's settings from {0}")]
    File(String),
    #[error("cannot start the metadata store's thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// A metadata store on ZooKeeper or etcd. Dropping it closes it in the background.
#[derive(Debug)]
pub struct RemoteStore {
    commands: mpsc::UnboundedSender<Command>,
    /// Its sender is dropped when the sessions have ended.
    stopped: watch::Receiver<()>,
    session_timeout: Duration,
    restart: Arc<Notify>,
}

/// Connects to `zk:host:port,host:port/chroot`, the same without `zk:`, or
/// `etcd:http://host:port,http://host:port`. A path after the last etcd endpoint is a key prefix.
///
/// # Errors
/// The URL is invalid, the password is wrong, or no server could be reached within the operation timeout.
pub async fn connect(url: &str, options: &Options) -> Result<Arc<RemoteStore>, ConnectError> {
    connect_with_configuration_store(url, "", options).await
}

/// Like [`connect`], but keeps clusters, tenants, namespaces, partitioned topics and resource groups
/// in the store at `configuration_url`, unless that is empty. Only the local session is reported as
/// lost. A condition on one store for a change in the other is not atomic: it is checked before and
/// after the change, and a creation or deletion is undone if the second check fails.
///
/// # Errors
/// As for [`connect`], for either URL.
pub async fn connect_with_configuration_store(
    url: &str,
    configuration_url: &str,
    options: &Options,
) -> Result<Arc<RemoteStore>, ConnectError> {
    let options = options.clone();
    let (local, configuration) = prepare(url, configuration_url, &options)?;
    let (commands, receiver) = mpsc::unbounded_channel();
    let (on_connected, connected) = oneshot::channel();
    let (running, stopped) = watch::channel(());
    let restart = Arc::new(Notify::new());
    let restarts = Arc::clone(&restart);
    spawn_thread("metadata-store", async move || {
        run(
            local,
            configuration,
            options,
            receiver,
            &restarts,
            on_connected,
        )
        .await;
        drop(running);
    })?;
    let session_timeout = connected.await.map_err(std::io::Error::other)??;
    Ok(Arc::new(RemoteStore {
        commands,
        stopped,
        session_timeout,
        restart,
    }))
}

/// Tries each server that a URL names.
///
/// # Errors
/// The URL or a TLS file is unusable.
pub async fn server_states(url: &str, options: &Options) -> Result<Vec<ServerState>, ConnectError> {
    let ((access, _), options) = (prepare(url, "", options)?, options.clone());
    let (sender, states) = oneshot::channel();
    spawn_thread("metadata-probe", async move || {
        let session = Session::new(access, &options, watch::channel(Vec::new()).1);
        _ = sender.send(session.server_states().await);
    })?;
    Ok(states.await.map_err(std::io::Error::other)?)
}

/// Checks the arguments of [`connect_with_configuration_store`] without connecting.
///
/// # Errors
/// A URL, a timeout or a TLS file is unusable.
pub fn check(url: &str, configuration_url: &str, options: &Options) -> Result<(), ConnectError> {
    prepare(url, configuration_url, options).map(drop)
}

fn prepare(
    url: &str,
    configuration_url: &str,
    options: &Options,
) -> Result<(Access, Option<Access>), ConnectError> {
    for timeout in [options.session_timeout, options.operation_timeout] {
        if !(Duration::from_millis(1)..=MAX_TIMEOUT).contains(&timeout) {
            return Err(ConnectError::BadTimeout(timeout));
        }
    }
    let local = Address::parse(url)?;
    let configuration = match configuration_url.trim() {
        "" => None,
        url => Some(Address::parse(url)?).filter(|address| *address != local),
    };
    let local = access(
        local,
        options.tls.as_ref(),
        options.credentials.clone(),
        options.batch_operations_max,
    )?;
    let configuration = configuration.map(|address| {
        let credentials = options.configuration_credentials.clone();
        access(
            address,
            options.configuration_tls.as_ref(),
            credentials,
            options.batch_operations_max,
        )
    });
    Ok((local, configuration.transpose()?))
}

fn access(
    address: Address,
    options: Option<&TlsOptions>,
    credentials: Option<Credentials>,
    batch_operations_max: usize,
) -> Result<Access, ConnectError> {
    let default = address.requires_tls.then(TlsOptions::default);
    let tls = options
        .or(default.as_ref())
        .map(|options| Tls::new(address.provider, options));
    Ok(Access {
        tls: tls.transpose()?,
        address,
        credentials,
        batch_operations_max,
    })
}

/// Runs a task on a thread with its own runtime. The tasks that it spawns end with it.
pub(crate) fn spawn_thread(
    name: &str,
    task: impl AsyncFnOnce() + Send + 'static,
) -> std::io::Result<()> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            match builder.enable_all().build() {
                Ok(runtime) => runtime.block_on(task()),
                Err(error) => tracing::error!("cannot start a metadata runtime: {error}"),
            }
        })
        .map(drop)
}

async fn run(
    local: Access,
    configuration: Option<Access>,
    options: Options,
    commands: mpsc::UnboundedReceiver<Command>,
    restart: &Notify,
    on_connected: oneshot::Sender<Result<Duration, ConnectError>>,
) {
    let prefixes = watch::Sender::default();
    let new_session = |access| Session::new(access, &options, prefixes.subscribe());
    let (local, configuration) = (new_session(local), configuration.map(new_session));
    // The local session is opened last, so that it cannot time out while the other is opened.
    let limit = options.operation_timeout;
    let open = async {
        let second = OptionFuture::from(configuration.as_ref().map(|s| s.open_within(limit)));
        let second = second.await.transpose()?;
        Ok::<_, Failure>((local.open_within(limit).await?, second))
    };
    match open.await {
        Err(Failure::Rejected(MetadataError::Io(server, cause))) => {
            let _ = on_connected.send(Err(ConnectError::Refused(server, cause)));
        }
        Err(failure) => {
            let _ = on_connected.send(Err(ConnectError::Unreachable(failure.to_string())));
        }
        Ok((first, second)) => {
            let _ = on_connected.send(Ok(local.granted_timeout()));
            let router = Router::new(
                local.client(),
                configuration.as_ref().map(Session::client),
                options.configuration_paths,
            );
            let driver = Driver::new(router, options.operation_timeout, prefixes);
            let (sender, notifications) = mpsc::unbounded_channel();
            let from_local = |reply| drop(sender.send(Notification::Local(reply)));
            let from_configuration = |reply| drop(sender.send(Notification::Configuration(reply)));
            let second = configuration.as_ref().zip(second);
            let never = Notify::new();
            let second = second
                .map(|(session, connection)| session.run(connection, &never, &from_configuration));
            tokio::select! {
                biased;
                _ = join(local.run(first, restart, &from_local), OptionFuture::from(second)) => {}
                () = driver.run(commands, notifications) => {}
            }
        }
    }
    let second = OptionFuture::from(configuration.as_ref().map(Session::end));
    join(local.end(), second).await;
}

impl RemoteStore {
    /// The session timeout that the local store granted for the first session.
    #[must_use]
    pub fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// Ends the local store's session and opens a new one, as after an expiry: pending requests
    /// fail, ephemeral keys are deleted, and watchers get `Lost` and then `Established`.
    pub fn restart_session(&self) {
        self.restart.notify_one();
    }

    /// Fails pending requests with `Timeout` and ends the session, which deletes its ephemeral
    /// keys. If no server answers, they remain until the session times out.
    pub async fn close(&self) {
        self.send(Command::Close);
        let _ = self.stopped.clone().changed().await;
    }

    /// After the store has been closed, the command is dropped.
    fn send(&self, command: Command) {
        let _ = self.commands.send(command);
    }
}

impl MetadataStore for RemoteStore {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        self.send(Command::Submit(requests, on_replies));
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        path::check_parent(prefix)?;
        self.send(Command::Watch(prefix.to_owned(), watcher));
        Ok(())
    }
}
