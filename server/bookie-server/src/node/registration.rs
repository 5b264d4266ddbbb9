//! Keeps the bookie's ephemeral key among the writable or the read-only bookies. The bookie serves
//! on while the metadata store is unavailable, and registers again when it returns.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hulse_auto_recovery::bookies::{cookie_path, decommissioning_path};
use hulse_auto_recovery::{Changes, Error, Store};
use hulse_bookkeeper_wire::registration::Address;
use hulse_metadata_store::{Expect, KeyKind};
use hulse_model::paths::ledgers::{read_only_bookies, writable_bookies};

use super::cookie::{Cookie, Mismatch};
use super::{Ending, NodeSettings, Status};
use crate::Handle;

/// The longest time between two checks, in case a change was not reported.
const CHECK_PERIOD: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Registration {
    store: Store,
    cookie: Arc<Cookie>,
    handle: Handle,
    status: Arc<Status>,
    changes: Arc<Changes>,
    value: Bytes,
    /// The key of a writable bookie, and that of a read-only one.
    paths: [String; 2],
    decommissioning_path: String,
    is_decommissioning: AtomicBool,
}

impl Registration {
    pub(super) fn new(
        store: &Store,
        settings: &NodeSettings,
        cookie: &Arc<Cookie>,
        handle: &Handle,
        status: &Arc<Status>,
    ) -> Result<Registration, Error> {
        let id = &settings.id;
        let paths = [writable_bookies, read_only_bookies]
            .map(|parent| format!("{}/{id}", parent(store.root())));
        let decommissioning_path = decommissioning_path(store, id);
        let others = [decommissioning_path.clone(), cookie_path(store, id)];
        Ok(Registration {
            store: store.clone(),
            cookie: Arc::clone(cookie),
            handle: handle.clone(),
            status: Arc::clone(status),
            changes: store.watch(&[&paths[..], &others].concat())?,
            value: settings.address.to_registration(),
            paths,
            decommissioning_path,
            is_decommissioning: AtomicBool::new(false),
        })
    }

    /// Registers for the first time. A key with the same address is that of a dead process, because
    /// this one has the disk and the port; with another address, the disk may have been cloned.
    pub(super) async fn take_over(&self) -> Result<(), Error> {
        self.remove().await?;
        for path in &self.paths {
            let mut is_reported = false;
            while let Some((value, _)) = self.store.get(path).await? {
                if !std::mem::replace(&mut is_reported, true) {
                    let address = Address::from_registration(&value);
                    let address = address.map_or("another address".to_owned(), |it| it.to_string());
                    tracing::warn!("{path} is registered at {address}; waiting until it expires");
                }
                self.changes.wait(CHECK_PERIOD).await;
            }
        }
        match self.refresh().await? {
            Ok(()) => Ok(()),
            Err(mismatch) => Err(Error::Failed(mismatch.to_string())),
        }
    }

    /// Follows the bookie's mode and the session until the store no longer knows this disk.
    pub(super) async fn keep(self: Arc<Self>) -> Ending {
        let mut mode = self.handle.read_only();
        loop {
            mode.mark_unchanged();
            let wait = match self.refresh().await {
                Ok(Ok(())) => CHECK_PERIOD,
                Ok(Err(Mismatch::Missing(_)))
                    if self.is_decommissioning.load(Ordering::Relaxed) =>
                {
                    return Ending::Decommissioned;
                }
                Ok(Err(mismatch)) => return Ending::Failed(mismatch.to_string()),
                Err(error) => {
                    self.status.is_registered.store(false, Ordering::Relaxed);
                    tracing::warn!("cannot check this bookie's registration: {error}");
                    RETRY_DELAY
                }
            };
            tokio::select! {
                () = self.changes.wait(wait) => {}
                Ok(()) = mode.changed() => {}
            }
        }
    }

    async fn refresh(&self) -> Result<Result<(), Mismatch>, Error> {
        // Decommissioning deletes the cookie before this key, so read them in the other order.
        let is_leaving = self.store.get(&self.decommissioning_path).await?.is_some();
        if let Err(mismatch) = self.cookie.stored_version().await? {
            (self.is_decommissioning).fetch_or(is_leaving, Ordering::Relaxed);
            return Ok(Err(mismatch));
        }
        if self.is_decommissioning.swap(is_leaving, Ordering::Relaxed) != is_leaving {
            self.handle.set_read_only(is_leaving);
        }
        let reason = self
            .handle
            .read_only()
            .borrow()
            .as_ref()
            .map(ToString::to_string);
        let [writable, read_only] = &self.paths;
        let (wanted, other) = match is_leaving || reason.is_some() {
            true => (read_only, writable),
            false => (writable, read_only),
        };
        // The new key first, or the auditor would take the bookie for lost.
        let (value, kind) = (self.value.clone(), KeyKind::Ephemeral);
        // Write only what differs: a write may wake the watch even if it changes nothing.
        let created = match self.store.get(wanted).await? {
            Some(_) => None,
            None => self.store.put(wanted, value, Expect::Absent, kind).await?,
        };
        match (created, reason) {
            (None, _) => {}
            (Some(_), Some(reason)) => tracing::warn!("registered as read-only: {reason}"),
            (Some(_), None) => tracing::info!("registered at {wanted}"),
        }
        if self.store.get(other).await?.is_some() {
            self.store.delete(other, Expect::Anything).await?;
        }
        self.status.is_registered.store(true, Ordering::Relaxed);
        Ok(Ok(()))
    }

    /// Deletes the keys that have this bookie's address, unless another disk now has the id.
    pub(super) async fn remove(&self) -> Result<(), Error> {
        if let Err(Mismatch::Instance(..) | Mismatch::Replaced(_)) =
            self.cookie.stored_version().await?
        {
            return Ok(());
        }
        for path in &self.paths {
            if (self.store.get(path).await?).is_some_and(|(value, _)| value == self.value) {
                self.store.delete(path, Expect::Anything).await?;
            }
        }
        Ok(())
    }
}
