//! Keeps the bookie's ephemeral key among the writable or the read-only bookies. The bookie serves
//! on while the metadata store is unavailable, and registers again when it returns.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hulse_auto_recovery::bookies::{Bookies, cookie_path, decommissioning_path};
use hulse_auto_recovery::{Changes, Error, Store};
use hulse_bookkeeper_wire::registration::{self, Address};
use hulse_metadata_store::{Expect, KeyKind};
use hulse_model::paths::ledgers::{read_only_bookies, writable_bookies};
use hulse_util::expiry;
use hulse_util::tls::CertificateFiles;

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
    address: Address,
    identity: String,
    runs_auto_recovery: bool,
    certificates: CertificateFiles,
    /// The key of a writable bookie, and that of a read-only one.
    paths: [String; 2],
    decommissioning_path: String,
    is_decommissioning: AtomicBool,
}

impl Registration {
    pub(super) fn new(
        store: &Store,
        settings: &NodeSettings,
        identity: &str,
        cookie: &Arc<Cookie>,
        handle: &Handle,
        status: &Arc<Status>,
    ) -> Result<Registration, Error> {
        let id = &settings.id;
        let paths = paths(store, id);
        let decommissioning_path = decommissioning_path(store, id);
        let others = [decommissioning_path.clone(), cookie_path(store, id)];
        let mut certificates = CertificateFiles::default();
        if let Some(tls) = &settings.server.tls {
            certificates.add_server(tls);
        }
        if let Some(tls) = &settings.recovery.tls {
            certificates.add_client(tls);
        }
        Ok(Registration {
            certificates,
            store: store.clone(),
            cookie: Arc::clone(cookie),
            handle: handle.clone(),
            status: Arc::clone(status),
            changes: store.changes(&[&paths[..], &others].concat())?,
            address: settings.address.clone(),
            identity: identity.to_owned(),
            runs_auto_recovery: settings.runs_auto_recovery,
            paths,
            decommissioning_path,
            is_decommissioning: AtomicBool::new(false),
        })
    }

    /// Registers for the first time, after [`wait_for_place`].
    pub(super) async fn begin(&self) -> Result<(), Error> {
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
        let warnings = self.certificates.warnings(expiry::now());
        (self.status.expiring_certificates).store(warnings.len() as u64, Ordering::Relaxed);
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
        let value = registration::Registration {
            address: Some(self.address.clone()),
            identity: Some(self.identity.clone()),
            read_only_reason: reason.clone(),
            runs_auto_recovery: self.runs_auto_recovery,
            certificate_warning: warnings.into_iter().next(),
        };
        let (value, kind) = (value.encode(), KeyKind::Ephemeral);
        let mut found = self
            .store
            .get_all(vec![wanted.clone(), other.clone()])
            .await?;
        // It may also be a key of an earlier process that a restore has brought back.
        if found.iter().flatten().any(|(value, _)| !self.is_own(value)) {
            return Err(Error::Failed(format!("another process holds {wanted}")));
        }
        // Write only what differs: a write may wake the watch even if it changes nothing.
        let expect = match found.remove(0) {
            Some((stored, stat)) => (stored != value).then_some(Expect::Version(stat.version)),
            None => Some(Expect::Absent),
        };
        let created = match expect {
            Some(expect) => self.store.put(wanted, value, expect, kind).await?,
            None => None,
        };
        match (created, reason) {
            (None, _) => {}
            (Some(_), Some(reason)) => tracing::warn!("registered as read-only: {reason}"),
            (Some(_), None) => tracing::info!("registered at {wanted}"),
        }
        if found.remove(0).is_some() {
            self.store.delete(other, Expect::Anything).await?;
        }
        self.status.is_registered.store(true, Ordering::Relaxed);
        Ok(Ok(()))
    }

    fn is_own(&self, value: &[u8]) -> bool {
        registration::Registration::decode(value).identity.as_ref() == Some(&self.identity)
    }

    /// Deletes this process's keys.
    pub(super) async fn remove(&self) -> Result<(), Error> {
        for path in &self.paths {
            if (self.store.get(path).await?).is_some_and(|(value, _)| self.is_own(&value)) {
                self.store.delete(path, Expect::Anything).await?;
            }
        }
        Ok(())
    }
}

/// The key of a writable bookie, and that of a read-only one.
pub(super) fn paths(store: &Store, id: &str) -> [String; 2] {
    [writable_bookies, read_only_bookies].map(|parent| format!("{}/{id}", parent(store.root())))
}

/// Waits until no other process is registered with this id or this address.
///
/// A key with both is that of a dead process, because this one has the disk and the port. With
/// another address, the disk may have been cloned. With another id, clients that do not check
/// identities would take this bookie for that one.
pub(super) async fn wait_for_place(
    store: &Store,
    id: &str,
    address: &Address,
) -> Result<(), Error> {
    let mut is_reported = false;
    loop {
        let bookies = Bookies::read(store).await?;
        let rival = bookies.iter().find_map(|(other, bookie)| {
            let place = bookie.address.as_ref()?;
            ((other == id) != (place == address)).then_some((other, place))
        });
        let Some((other, place)) = rival else {
            break;
        };
        if !std::mem::replace(&mut is_reported, true) {
            tracing::warn!("bookie {other} is registered at {place}; waiting until that expires");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    for path in paths(store, id) {
        let found = store.get(&path).await?;
        if found.is_some_and(|(value, _)| {
            Address::from_registration(&value).is_none_or(|place| place == *address)
        }) {
            store.delete(&path, Expect::Anything).await?;
        }
    }
    Ok(())
}
