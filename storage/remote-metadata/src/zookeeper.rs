//! A connection to one ZooKeeper server.
//!
//! ZooKeeper needs a node for every parent. Like Pulsar, the store creates missing parents as empty
//! container nodes, which the server deletes up to a minute after their last child. A client cannot
//! see a node's type, so every empty node at version 0 that has or had children counts as a
//! *placeholder*: it is not a key, and is listed only while there is a key below it. The store marks
//! its own empty keys with [`EMPTY_KEY_ACL`], so that they remain keys when they get children, and
//! its own containers with [`CONTAINER_ACL`].

mod batches;
mod ephemerals;
mod names;
mod transaction;

use crate::batcher::Batcher;
use crate::connection::{Changes, Failure, KeyState, Server};
use crate::store::spawn_thread;
use crate::tls::Tls;
use batches::{Read, Reads, Writes};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_metadata_store::{MetadataError, Stat, path};
use hulse_model::paths::ledgers::{PathKind, path_kind};
use std::time::Duration;
use tokio::sync::oneshot;
use zookeeper_client::{
    self as zk, Acl, AddWatchMode, Client, Error, EventType, MultiReadResult, Permission,
    SessionInfo,
};

/// Children that one listing examines at a time.
const LISTING_CONCURRENCY: usize = 256;

/// Grants the same as Pulsar's open ACL; the second entry is only a mark.
static EMPTY_KEY_ACL: [Acl; 2] = [
    Acl::new_const(Permission::ALL, "world", "anyone"),
    Acl::new_const(Permission::READ, "world", "anyone"),
];

/// Likewise only a mark.
static CONTAINER_ACL: [Acl; 2] = [
    Acl::new_const(Permission::ALL, "world", "anyone"),
    Acl::new_const(Permission::CREATE, "world", "anyone"),
];

#[derive(Clone, Copy)]
struct Node {
    stat: zk::Stat,
    is_placeholder: bool,
    is_own_container: bool,
}

pub(crate) struct Connection {
    client: Client,
    reads: Batcher<Reads>,
    writes: Batcher<Writes>,
    ephemerals: ephemerals::Ephemerals,
    /// Held while the server lists them.
    counting: tokio::sync::Mutex<()>,
    /// Dropping it stops the client's thread.
    _stop: oneshot::Sender<()>,
}

/// The client library reconnects by itself, but with unbounded backoff and without restoring
/// persistent watches, and it has no call to stop it. Each client therefore runs on its own thread,
/// which is stopped after a disconnect, and a new client resumes the session.
async fn connect(connector: zk::Connector, server: Server<'_>) -> Result<Connection, Failure> {
    let (on_connected, connected) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let (connector, refusal) = match server.tls.and_then(Tls::zookeeper) {
        Some(tls) => (
            connector.with_tls(tls),
            "no ZooKeeper server completed a TLS connection; check the port and both sides' certificates",
        ),
        None => (connector, "no ZooKeeper server accepted the connection"),
    };
    let (is_tls, operations_max) = (server.tls.is_some(), server.batch_operations_max);
    let server = match server.tls.is_some_and(Tls::needs_name) {
        true => server.target.name.clone(),
        false => server.target.address(),
    };
    spawn_thread("zookeeper", async move || {
        let serve = async {
            let connector = connector.with_fail_eagerly();
            let _ = on_connected.send(match is_tls {
                true => connector.secure_connect(&server).await,
                false => connector.connect(&server).await,
            });
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = serve => {}
            _ = stopped => {}
        }
    })
    .map_err(|error| Failure::Unavailable(error.to_string()))?;
    match connected.await {
        Ok(Ok(client)) => Ok(Connection {
            reads: Batcher::new(Reads(client.clone()), operations_max),
            writes: Batcher::new(Writes(client.clone()), operations_max),
            client,
            ephemerals: Default::default(),
            counting: Default::default(),
            _stop: stop,
        }),
        Ok(Err(Error::SessionExpired)) => Err(Failure::Expired),
        Ok(Err(Error::NoHosts)) => Err(Failure::Unavailable(refusal.to_owned())),
        Ok(Err(error)) => Err(Failure::Unavailable(error.to_string())),
        Err(error) => Err(Failure::Unavailable(error.to_string())),
    }
}

fn connector(session: Option<&SessionInfo>, timeout: Duration) -> zk::Connector {
    let connector = Client::connector()
        .with_session_timeout(timeout)
        .with_connection_timeout(timeout / 2);
    match session {
        Some(session) => connector.with_session(session.clone()),
        None => connector,
    }
}

pub(crate) async fn end_session(
    server: Server<'_>,
    session: &SessionInfo,
    timeout: Duration,
) -> Result<(), Failure> {
    let Connection {
        client,
        reads,
        writes,
        _stop,
        ..
    } = connect(connector(Some(session), timeout), server).await?;
    let mut state = client.state_watcher();
    // A client that is not detached closes its session when it is dropped.
    drop((client, reads, writes));
    while !state.state().is_terminated() {
        state.changed().await;
    }
    Ok(())
}

impl Connection {
    pub async fn open(
        server: Server<'_>,
        session: Option<&SessionInfo>,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let mut connection = connect(connector(session, timeout).with_detached(), server).await?;
        if session.is_none() {
            connection.ephemerals = ephemerals::Ephemerals::of_new_session();
        }
        Ok(connection)
    }

    pub fn session(&self) -> SessionInfo {
        self.client.session().clone()
    }

    pub fn session_timeout(&self) -> Duration {
        self.client.session_timeout()
    }

    pub async fn heartbeat(&self) -> Result<(), Failure> {
        self.client.sync("/").await.map_err(|e| failure("/", e))
    }

    pub async fn watch(&self, prefix: &str) -> Result<Changes, Failure> {
        let encoded = names::encode(prefix);
        let watch = self
            .client
            .watch(&encoded, AddWatchMode::PersistentRecursive);
        let watcher = watch.await.map_err(|error| failure(prefix, error))?;
        let changes = stream::unfold(watcher, async |mut watcher| {
            let event = watcher.changed().await;
            let change = match event.event_type {
                EventType::Session => Err(Failure::Unavailable(format!(
                    "the client's state is {}",
                    event.session_state
                ))),
                _ => Ok((names::decode(&event.path), KeyState::Unknown)),
            };
            Some((change, watcher))
        });
        Ok(changes.boxed_local())
    }

    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, Failure> {
        let found = self.read(path).await?;
        let key = found.filter(|(_, node)| !node.is_placeholder);
        Ok(key.map(|(value, node)| (value, stat(&node.stat))))
    }

    pub async fn children(&self, path: &str) -> Result<Vec<String>, Failure> {
        let prefix = &path::subtree_prefix(path);
        let examine = async |name: String| {
            let child = format!("{prefix}{name}");
            let has_key = is_leaf(&child) || self.find_key(vec![child], &mut Vec::new()).await?;
            Ok::<_, Failure>(has_key.then_some(name))
        };
        let names: Vec<Option<String>> = stream::iter(self.child_names(path).await?)
            .map(examine)
            .buffer_unordered(LISTING_CONCURRENCY)
            .try_collect()
            .await?;
        let mut names: Vec<String> = names.into_iter().flatten().collect();
        names.sort_unstable();
        Ok(names)
    }

    async fn read(&self, path: &str) -> Result<Option<(Bytes, Node)>, Failure> {
        let encoded = names::encode(path);
        loop {
            let found = found_or_none(path, self.reads.run(Read::Data(encoded.clone())).await)?;
            let Some(MultiReadResult::Data { data, stat }) = found else {
                return Ok(None);
            };
            let mut node = Node {
                stat,
                is_placeholder: false,
                is_own_container: false,
            };
            if may_be_placeholder(&stat) {
                match found_or_none(path, self.client.get_acl(&encoded).await)? {
                    Some((acl, later)) if later.mzxid == stat.mzxid => {
                        node.is_placeholder = acl != EMPTY_KEY_ACL;
                        node.is_own_container = acl == CONTAINER_ACL;
                    }
                    // The node was changed between the two reads.
                    _ => continue,
                }
            }
            return Ok(Some((data.into(), node)));
        }
    }

    async fn node(&self, path: &str) -> Result<Option<Node>, Failure> {
        Ok(self.read(path).await?.map(|(_, node)| node))
    }

    /// Unlike [`Connection::node`], this needs no second request for a placeholder.
    async fn has_node(&self, path: &str) -> Result<bool, Failure> {
        let read = self.reads.run(Read::Data(names::encode(path))).await;
        Ok(found_or_none(path, read)?.is_some())
    }

    async fn child_names(&self, path: &str) -> Result<Vec<String>, Failure> {
        let read = Read::Children(names::encode(path));
        Ok(match found_or_none(path, self.reads.run(read).await)? {
            Some(MultiReadResult::Children { children }) => {
                children.iter().map(|name| names::decode(name)).collect()
            }
            _ => Vec::new(),
        })
    }

    async fn child_paths(&self, path: &str) -> Result<Vec<String>, Failure> {
        let (prefix, names) = (path::subtree_prefix(path), self.child_names(path).await?);
        Ok(names.iter().map(|name| format!("{prefix}{name}")).collect())
    }

    /// Whether there is a key at or below one of `paths`. If not, `placeholders` has received all
    /// nodes of those subtrees, each before its children.
    async fn find_key(
        &self,
        mut paths: Vec<String>,
        placeholders: &mut Vec<String>,
    ) -> Result<bool, Failure> {
        while let Some(path) = paths.pop() {
            let Some(node) = self.node(&path).await? else {
                continue;
            };
            if !node.is_placeholder {
                return Ok(true);
            }
            if node.stat.num_children > 0 {
                paths.extend(self.child_paths(&path).await?);
            }
            placeholders.push(path);
        }
        Ok(false)
    }
}

/// The node of a ledger or of its id is never a placeholder, so no read need find that out.
fn is_leaf(path: &str) -> bool {
    let below_chroot = path.rfind("/ledgers/").map(|at| &path[at..]);
    below_chroot.is_some_and(|path| {
        let id = path.strip_prefix("/ledgers/idgen/ID-");
        id.is_some_and(|it| it.parse::<u32>().is_ok())
            || matches!(path_kind(path), PathKind::Ledger(_))
    })
}

fn may_be_placeholder(node: &zk::Stat) -> bool {
    node.data_length == 0 && node.version == 0 && node.cversion != 0
}

fn stat(node: &zk::Stat) -> Stat {
    Stat {
        version: node.version.into(),
        incarnation: node.ctime.unsigned_abs(),
        created_ms: node.ctime.try_into().unwrap_or(0),
        modified_ms: node.mtime.try_into().unwrap_or(0),
        ephemeral: node.ephemeral_owner != 0,
    }
}

fn found_or_none<T>(path: &str, result: Result<T, Error>) -> Result<Option<T>, Failure> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(failure(path, error)),
    }
}

fn failure(path: &str, error: Error) -> Failure {
    match error {
        // `SessionExpired` is not among these: the library also reports it when it gives up.
        Error::BadArguments(_)
        | Error::InvalidAcl
        | Error::NoAuth
        | Error::NoChildrenForEphemerals
        | Error::QuotaExceeded => MetadataError::Io(path.to_owned(), error.to_string()).into(),
        Error::Unimplemented => {
            let reason = format!("{error}; Hulse needs ZooKeeper 3.6 or later");
            MetadataError::Io(path.to_owned(), reason).into()
        }
        _ => Failure::Unavailable(error.to_string()),
    }
}
