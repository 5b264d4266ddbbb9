//! Sends requests to one store over its current connection, below its root path.

use crate::change::{Change, Written};
use crate::connection::{Connection, Failure};
use bytes::Bytes;
use hulse_metadata_store::{Condition, MetadataError, Stat};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// Requests that one store works on at a time.
const MAX_IN_FLIGHT: usize = 1024;
const READ_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The connection that requests may use.
#[derive(Default)]
pub(crate) struct Link {
    pub connection: Option<Rc<Connection>>,
    /// How many of the requested watches are active on it.
    pub watches: usize,
}

/// Calls wait without limit while the store is unreachable; the caller applies the timeout.
#[derive(Clone)]
pub(crate) struct Client {
    root: Rc<str>,
    link: watch::Receiver<Link>,
    in_flight: Rc<Semaphore>,
    required_watches: usize,
}

impl Client {
    pub fn new(root: String, link: watch::Receiver<Link>) -> Client {
        Client {
            root: root.into(),
            link,
            in_flight: Rc::new(Semaphore::new(MAX_IN_FLIGHT)),
            required_watches: 0,
        }
    }

    /// Makes calls wait until the first `count` watches are active.
    pub fn require_watches(&mut self, count: usize) {
        self.required_watches = count;
    }

    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, MetadataError> {
        let path = to_server_path(&self.root, path);
        self.read(async |connection| connection.get(&path).await)
            .await
    }

    pub async fn children(&self, path: &str) -> Result<Vec<String>, MetadataError> {
        let path = to_server_path(&self.root, path);
        self.read(async |connection| connection.children(&path).await)
            .await
    }

    pub async fn apply(&self, change: &Change) -> Result<Written, MetadataError> {
        let mut rooted = change.clone();
        rooted.path = to_server_path(&self.root, &change.path);
        for Condition::Key(path, _) | Condition::NoChildren(path) in &mut rooted.conditions {
            *path = to_server_path(&self.root, path);
        }
        let apply = async |connection: &Connection| connection.apply(&rooted).await;
        match self.call(&apply).await {
            Ok(written) => Ok(written.map(|(path, stat)| (self.without_root(path), stat))),
            Err(Failure::Rejected(error)) => Err(self.error_without_root(error)),
            Err(failure) => {
                tracing::debug!(path = change.path, "unconfirmed metadata change: {failure}");
                Err(MetadataError::Timeout(change.path.clone()))
            }
        }
    }

    async fn read<T>(
        &self,
        read: impl AsyncFn(&Connection) -> Result<T, Failure>,
    ) -> Result<T, MetadataError> {
        loop {
            match self.call(&read).await {
                Ok(value) => return Ok(value),
                Err(Failure::Rejected(error)) => return Err(self.error_without_root(error)),
                Err(_) => tokio::time::sleep(READ_RETRY_DELAY).await,
            }
        }
    }

    /// Runs a call on the next available connection, until that connection is given up.
    async fn call<T>(
        &self,
        call: &impl AsyncFn(&Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let _permit = self.in_flight.acquire().await;
        let mut link = self.link.clone();
        let connection = link
            .wait_for(|link| link.connection.is_some() && link.watches >= self.required_watches)
            .await
            .ok()
            .and_then(|link| link.connection.clone())
            .ok_or(Failure::Expired)?;
        let is_replaced = |link: &Link| {
            let current = link.connection.as_ref();
            !current.is_some_and(|current| Rc::ptr_eq(current, &connection))
        };
        tokio::select! {
            biased;
            // Boxed, because the future is large and most pending requests have not reached it.
            result = Box::pin(call(&connection)) => result,
            _ = link.wait_for(is_replaced) => Err(Failure::Unavailable("disconnected".to_owned())),
        }
    }

    fn without_root(&self, path: String) -> String {
        from_server_path(&self.root, &path).unwrap_or(path)
    }

    fn error_without_root(&self, mut error: MetadataError) -> MetadataError {
        let (MetadataError::BadVersion(path, _)
        | MetadataError::NotEmpty(path)
        | MetadataError::BadPath(path, _)
        | MetadataError::Timeout(path)
        | MetadataError::Io(path, _)) = &mut error;
        *path = self.without_root(std::mem::take(path));
        error
    }
}

pub(crate) fn to_server_path(root: &str, path: &str) -> String {
    match path == "/" && !root.is_empty() {
        true => root.to_owned(),
        false => [root, path].concat(),
    }
}

/// `None` for a path that is not below the root.
pub(crate) fn from_server_path(root: &str, path: &str) -> Option<String> {
    let relative = path.strip_prefix(root)?;
    relative.starts_with('/').then(|| relative.to_owned())
}
