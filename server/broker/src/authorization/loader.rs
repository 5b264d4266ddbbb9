//! Keeps the permissions of all tenants and namespaces in memory. Whatever may be out of date is
//! marked as unreadable, which denies access until a later read succeeds.

use super::AuthorizationService;
use super::rules::Permissions;
use crate::metadata::change_feed::Changes;
use bytes::Bytes;
use hulse_metadata_store::client::READ_ATTEMPTS;
use hulse_metadata_store::{MetadataClient, MetadataError, SessionState, Watcher};
use hulse_model::paths::POLICIES;
use hulse_resources::grants;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLockWriteGuard};

struct Loader {
    service: Arc<AuthorizationService>,
    metadata: MetadataClient,
}

pub(super) async fn start(
    service: Arc<AuthorizationService>,
    metadata: MetadataClient,
) -> Result<(), MetadataError> {
    metadata.watch(POLICIES, service.clone())?;
    let loader = Loader { service, metadata };
    let failed = loader.reload().await?;
    tokio::spawn(async move { loader.run(failed).await });
    Ok(())
}

impl Watcher for AuthorizationService {
    fn on_change(&self, path: &str) {
        self.changes.on_change(path);
    }

    fn on_session(&self, state: SessionState) {
        if state == SessionState::Lost {
            self.record_gap();
        }
        self.changes.on_session(state);
    }
}

impl AuthorizationService {
    pub(crate) fn set_superusers(&self, roles: &std::collections::BTreeSet<String>) {
        let before = std::mem::replace(&mut self.lock().superusers, roles.clone());
        if !before.is_subset(roles) {
            (self.recheck_sessions)();
        }
    }

    fn record_gap(&self) {
        self.lock().gaps += 1;
        (self.recheck_sessions)();
    }

    fn lock(&self) -> RwLockWriteGuard<'_, Permissions> {
        // Nothing that can panic runs under this lock.
        (self.permissions.write()).unwrap_or_else(PoisonError::into_inner)
    }
}

impl Loader {
    async fn run(&self, mut failed: Changes) {
        loop {
            let (changes, count) = self.service.changes.next(failed).await;
            failed = match changes.reload {
                false => self.read(changes.paths, None).await,
                true => self.reload().await.unwrap_or_else(|error| {
                    tracing::error!("cannot list the permissions, so access is denied: {error}");
                    self.service.record_gap();
                    Changes {
                        reload: true,
                        ..Changes::default()
                    }
                }),
            };
            self.service.changes.mark_handled(count);
        }
    }

    /// Reads all nodes, including the known ones that were deleted.
    async fn reload(&self) -> Result<Changes, MetadataError> {
        let gaps = self.service.lock().gaps;
        let mut listed = self.list().await;
        for _ in 1..READ_ATTEMPTS {
            if listed.is_err() {
                listed = self.list().await;
            }
        }
        let mut paths = listed?;
        {
            let known = self.service.lock();
            let names = known.tenants.keys().chain(known.namespaces.keys());
            paths.extend(names.map(|name| format!("{POLICIES}/{name}")));
        }
        Ok(self.read(paths, Some(gaps)).await)
    }

    async fn list(&self) -> Result<BTreeSet<String>, MetadataError> {
        let tenants = self.metadata.descendants(POLICIES, 1).await?;
        let namespaces = self.metadata.descendants(POLICIES, 2).await?;
        Ok(tenants.into_iter().chain(namespaces).collect())
    }

    /// Applies these nodes together, and returns those that have to be read again. `gaps_reloaded`
    /// is set if they are all nodes.
    async fn read(&self, paths: BTreeSet<String>, gaps_reloaded: Option<u64>) -> Changes {
        let mut failed = Changes::default();
        let (mut tenants, mut namespaces) = (Vec::new(), Vec::new());
        for (path, result) in self.metadata.get_with_retries(Vec::from_iter(paths)).await {
            if result.is_err() {
                failed.paths.insert(path.clone());
            }
            let name = path
                .strip_prefix(POLICIES)
                .and_then(|rest| rest.strip_prefix('/'));
            match name.map(|name| (name, name.matches('/').count())) {
                Some((name, 0)) => tenants.push(parse(name, result)),
                Some((name, 1)) => namespaces.push(parse(name, result)),
                _ => {}
            }
        }
        let mut permissions = self.service.lock();
        let has_changed = apply(&mut permissions.tenants, tenants)
            | apply(&mut permissions.namespaces, namespaces);
        permissions.gaps_reloaded = gaps_reloaded.unwrap_or(permissions.gaps_reloaded);
        drop(permissions);
        if has_changed {
            (self.service.recheck_sessions)();
        }
        failed
    }
}

/// The result of reading a node.
enum Node<T> {
    Missing,
    Unreadable,
    Found(T),
}

fn parse<T: DeserializeOwned + Default>(
    name: &str,
    stored: Result<Option<Bytes>, MetadataError>,
) -> (String, Node<T>) {
    let node = match stored {
        Ok(None) => Ok(Node::Missing),
        Ok(Some(value)) => {
            (grants::parse(&value).map(Node::Found)).map_err(|error| error.to_string())
        }
        Err(error) => Err(error.to_string()),
    };
    let node = node.unwrap_or_else(|error| {
        tracing::error!("cannot read the permissions of {name}, so access is denied: {error}");
        Node::Unreadable
    });
    (name.to_owned(), node)
}

/// Returns whether a known node has changed. A new one can only add permissions.
fn apply<T: PartialEq>(
    known: &mut BTreeMap<String, Option<T>>,
    nodes: Vec<(String, Node<T>)>,
) -> bool {
    let mut has_changed = false;
    for (name, node) in nodes {
        let before = known.remove(&name);
        let after = match node {
            Node::Missing => None,
            Node::Unreadable => Some(None),
            Node::Found(grants) => Some(Some(grants)),
        };
        has_changed |= before.is_some() && before != after;
        known.extend(after.map(|after| (name, after)));
    }
    has_changed
}
