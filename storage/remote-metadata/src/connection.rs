//! One connection to one server of either provider. Paths are the server's, including the root.

use crate::address::Provider;
use crate::change::{Change, Written};
use crate::servers::Target;
use crate::tls::Tls;
use crate::{Credentials, etcd, zookeeper};
use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use hulse_metadata_store::{MetadataError, Stat};
use std::rc::Rc;
use std::time::Duration;

/// Why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The server gave no definite answer; a change may have been applied.
    #[error("{0}")]
    Unavailable(String),
    #[error("the session has expired")]
    Expired,
    /// The server refused the call.
    #[error(transparent)]
    Rejected(#[from] MetadataError),
}

/// One server of a store.
#[derive(Clone, Copy)]
pub(crate) struct Server<'a> {
    pub target: &'a Target,
    pub tls: Option<&'a Tls>,
    pub credentials: Option<&'a Credentials>,
    pub batch_operations_max: usize,
}

/// What a watch tells about a key that has changed.
pub(crate) enum KeyState {
    Unknown,
    /// Not older than what the connection has read or reported of the key so far.
    Known(Option<(Bytes, Stat)>),
}

/// Changed paths. After an error, changes may be missed and the stream must not be polled.
pub(crate) type Changes = LocalBoxStream<'static, Result<(String, KeyState), Failure>>;

/// What is needed to resume or end a session.
#[derive(Clone)]
pub(crate) enum SessionId {
    ZooKeeper(zookeeper_client::SessionInfo),
    Etcd(Rc<etcd::Lease>),
}

impl SessionId {
    /// Ends the session, which deletes its ephemeral keys.
    pub async fn end(&self, server: Server<'_>, timeout: Duration) -> Result<(), Failure> {
        let result = match self {
            SessionId::ZooKeeper(session) => zookeeper::end_session(server, session, timeout).await,
            SessionId::Etcd(lease) => lease.revoke(server).await,
        };
        match result {
            Err(Failure::Expired) => Ok(()),
            other => other,
        }
    }
}

pub(crate) enum Connection {
    ZooKeeper(zookeeper::Connection),
    Etcd(etcd::Connection),
}

impl Connection {
    /// Connects with a new session.
    pub async fn open(
        provider: Provider,
        server: Server<'_>,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        Ok(match provider {
            Provider::ZooKeeper => {
                Connection::ZooKeeper(zookeeper::Connection::open(server, None, timeout).await?)
            }
            Provider::Etcd => Connection::Etcd(etcd::Connection::open(server, timeout).await?),
        })
    }

    /// Connects with an existing session and renews it.
    pub async fn resume(
        session: &SessionId,
        server: Server<'_>,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        Ok(match session {
            SessionId::ZooKeeper(session) => Connection::ZooKeeper(
                zookeeper::Connection::open(server, Some(session), timeout).await?,
            ),
            SessionId::Etcd(lease) => {
                Connection::Etcd(etcd::Connection::resume(server, Rc::clone(lease)).await?)
            }
        })
    }

    pub fn session_id(&self) -> SessionId {
        match self {
            Connection::ZooKeeper(connection) => SessionId::ZooKeeper(connection.session()),
            Connection::Etcd(connection) => SessionId::Etcd(connection.lease()),
        }
    }

    /// The timeout that the server granted.
    pub fn session_timeout(&self) -> Duration {
        match self {
            Connection::ZooKeeper(connection) => connection.session_timeout(),
            Connection::Etcd(connection) => connection.session_timeout(),
        }
    }

    /// Renews the session. Succeeds only if the server is in contact with its leader.
    pub async fn heartbeat(&self) -> Result<(), Failure> {
        match self {
            Connection::ZooKeeper(connection) => connection.heartbeat().await,
            Connection::Etcd(connection) => connection.heartbeat().await,
        }
    }

    /// Returns when the watch is active. The stream may include paths outside `prefix`.
    pub async fn watch(&self, prefix: &str) -> Result<Changes, Failure> {
        match self {
            Connection::ZooKeeper(connection) => connection.watch(prefix).await,
            Connection::Etcd(connection) => connection.watch(prefix).await,
        }
    }

    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, Failure> {
        match self {
            Connection::ZooKeeper(connection) => connection.get(path).await,
            Connection::Etcd(connection) => connection.get(path).await,
        }
    }

    pub async fn children(&self, path: &str) -> Result<Vec<String>, Failure> {
        match self {
            Connection::ZooKeeper(connection) => connection.children(path).await,
            Connection::Etcd(connection) => connection.children(path).await,
        }
    }

    pub async fn apply(&self, change: &Change) -> Result<Written, Failure> {
        match self {
            Connection::ZooKeeper(connection) => connection.apply(change).await,
            Connection::Etcd(connection) => connection.apply(change).await,
        }
    }
}
