//! Tells a process's own store from another one at the same addresses, such as a second etcd cluster
//! that new members have formed by themselves.
//!
//! The identity is in the data, so a store that is restored from a backup keeps it.

use crate::client::to_server_path;
use crate::connection::{Connection, Failure};
use bytes::Bytes;
use futures_util::future::try_join_all;

/// The values of the keys that identify a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Identity(Vec<(String, Bytes)>);

impl Identity {
    pub async fn read(
        connection: &Connection,
        root: &str,
        paths: &[String],
    ) -> Result<Identity, Failure> {
        let read = paths.iter().map(async |path| {
            let found = connection.get(&to_server_path(root, path)).await?;
            Ok::<_, Failure>(found.map(|(value, _)| (path.clone(), value)))
        });
        Ok(Identity(
            try_join_all(read).await?.into_iter().flatten().collect(),
        ))
    }

    /// Why `found` is not this store, with the keys that it may have gained since.
    pub fn difference(&self, found: &Identity) -> Option<String> {
        let (path, _) = self.0.iter().find(|key| !found.0.contains(key))?;
        Some(match found.0.iter().any(|(other, _)| other == path) {
            true => format!("it has another {path}"),
            false => format!("it has no {path}"),
        })
    }

    /// The identity that all the others are a part of. An uninitialized store has none of its own.
    pub fn common<'a>(all: impl Iterator<Item = &'a Identity> + Clone) -> Option<&'a Identity> {
        let fullest = all.clone().max_by_key(|it| it.0.len())?;
        all.into_iter()
            .all(|it| it.difference(fullest).is_none())
            .then_some(fullest)
    }
}
