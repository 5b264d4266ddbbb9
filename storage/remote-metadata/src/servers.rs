//! The servers of a store. A host name stands for all its addresses, which are tried in turn.

use futures_util::future::{LocalBoxFuture, join_all};
use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::timeout;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Finds the addresses of `host:port`.
pub type Resolver = fn(&str) -> LocalBoxFuture<'_, Vec<SocketAddr>>;

/// The system's resolver. If it fails, connecting says why.
pub(crate) fn look_up(name: &str) -> LocalBoxFuture<'_, Vec<SocketAddr>> {
    Box::pin(async move {
        let found = timeout(LOOKUP_TIMEOUT, lookup_host(name)).await;
        found.into_iter().flatten().flatten().collect()
    })
}

/// One address of a configured server.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    /// `host:port`, as configured.
    pub name: String,
    /// Set if the host has several addresses.
    pub socket: Option<SocketAddr>,
}

impl Target {
    /// What to connect to.
    pub fn address(&self) -> String {
        self.socket
            .map_or_else(|| self.name.clone(), |it| it.to_string())
    }
}

/// Whether one server of a store works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerState {
    /// `host:port`, with an IP address if the configured name has several.
    pub address: String,
    /// Whether it has opened a session, which it does only as part of a majority.
    pub is_up: bool,
}

impl std::fmt::Display for Target {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.socket {
            Some(socket) => write!(formatter, "{} ({})", self.name, socket.ip()),
            None => formatter.write_str(&self.name),
        }
    }
}

pub(crate) struct Servers {
    names: Vec<String>,
    resolver: Resolver,
    /// Sorted, and never empty.
    targets: RefCell<Vec<Target>>,
    /// Modulo the number of targets, the one in use.
    current: Cell<usize>,
}

impl Servers {
    pub fn new(names: Vec<String>, resolver: Resolver) -> Servers {
        let unresolved = names.iter().map(|name| Target {
            name: name.clone(),
            socket: None,
        });
        Servers {
            targets: RefCell::new(unresolved.collect()),
            names,
            resolver,
            // Spreads brokers over the servers.
            current: Cell::new(usize::from(RandomState::new().hash_one(0) as u16)),
        }
    }

    pub fn names(&self) -> &[String] {
        &self.names
    }

    pub fn all(&self) -> Vec<Target> {
        self.targets.borrow().clone()
    }

    pub fn current(&self) -> Target {
        let targets = self.targets.borrow();
        targets[self.current.get() % targets.len()].clone()
    }

    /// All addresses, from the one in use on.
    pub fn in_turn(&self) -> Vec<Target> {
        let mut targets = self.all();
        let first = self.current.get() % targets.len();
        targets.rotate_left(first);
        targets
    }

    pub fn select(&self, target: &Target) {
        if let Some(index) = self
            .targets
            .borrow()
            .iter()
            .position(|other| other == target)
        {
            self.current.set(index);
        }
    }

    /// Moves to the next address, among those that the names have now.
    pub async fn advance(&self) {
        let failed = self.current();
        self.resolve().await;
        let next = self.targets.borrow().partition_point(|it| *it <= failed);
        self.current.set(next);
    }

    pub async fn resolve(&self) {
        let mut targets = join_all(self.names.iter().map(|name| resolve(name, self.resolver)))
            .await
            .concat();
        targets.sort();
        targets.dedup();
        self.targets.replace(targets);
    }
}

async fn resolve(name: &str, resolver: Resolver) -> Vec<Target> {
    let mut sockets = Vec::from_iter(resolver(name).await.into_iter().map(Some));
    if sockets.len() < 2 {
        sockets = vec![None];
    }
    let name = || name.to_owned();
    Vec::from_iter(sockets.into_iter().map(|socket| Target {
        name: name(),
        socket,
    }))
}
