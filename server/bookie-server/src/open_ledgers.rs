//! Holds a writer's requests until the metadata store has shown that their ledger is open.
//!
//! A bookie lacks the fence of a ledger that it deleted before its start, or that moved away before
//! the bookie got an empty disk. Records on the disk prove nothing, because parts of a deleted ledger
//! can reappear without the fence. So each ledger is checked once after every start. The store's
//! reads are linearizable: a new ledger is found, and a ledger that is open has no earlier fence.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hulse_auto_recovery::Store;
use hulse_bookie::node::{WriteCall, WriteResult};
use hulse_bookkeeper_wire::metadata::{self, State};
use hulse_bookkeeper_wire::server::Write;
use hulse_bookkeeper_wire::{EncodedEntry, Status};
use hulse_model::paths::ledgers::ledger_path_under;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::store::queued_bytes;

/// How long requests wait for the metadata store before they fail.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// At this number of checked ledgers all are forgotten, and checked again on their next write.
const CHECKED_MAX: usize = 1 << 20;

/// The ledgers that were found open since the start. Shared by the connections.
#[derive(Default)]
pub(crate) struct OpenLedgers {
    /// Without a store, nothing is checked.
    store: Option<Store>,
    checked: Mutex<HashSet<i64>>,
    held_bytes: AtomicU64,
    failures: AtomicU64,
}

impl OpenLedgers {
    pub(crate) fn new(store: Option<Store>) -> OpenLedgers {
        OpenLedgers {
            store,
            ..OpenLedgers::default()
        }
    }

    /// The size of the writes that all connections hold.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Call before these ledgers are deleted from the disk.
    pub(crate) fn forget(&self, ledgers: &[i64]) {
        let mut checked = self.checked();
        for ledger in ledgers {
            checked.remove(ledger);
        }
    }

    async fn check(&self, ledger: i64) -> Result<(), Status> {
        let Some(store) = &self.store else {
            return Ok(());
        };
        let is_open = is_open(store, ledger).await.map_err(|reason| {
            let failures = self.failures.fetch_add(1, Ordering::Relaxed) + 1;
            // Clients retry, so only some are logged.
            if failures.is_power_of_two() {
                tracing::warn!(ledger, failures, "cannot check a ledger's state: {reason}");
            }
            Status::IO
        })?;
        if !is_open {
            return Err(Status::FENCED);
        }
        let mut checked = self.checked();
        if checked.len() >= CHECKED_MAX {
            checked.clear();
        }
        checked.insert(ledger);
        Ok(())
    }

    fn checked(&self) -> MutexGuard<'_, HashSet<i64>> {
        // A panic cannot leave the set half changed.
        self.checked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn is_open(store: &Store, ledger: i64) -> Result<bool, String> {
    if ledger < 0 {
        return Ok(false);
    }
    let path = ledger_path_under(store.root(), ledger);
    let mut reason = "the metadata store does not answer".to_owned();
    let read = async {
        loop {
            match store.get(&path).await {
                Ok(found) => return found,
                Err(error) => reason = error.to_string(),
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let found = timeout(CHECK_TIMEOUT, read).await;
    match found {
        Ok(Some((value, _))) => Ok(metadata::decode(&value)?.state == State::Open as i32),
        Ok(None) => Ok(false),
        Err(_) => Err(reason),
    }
}

/// Whether only a ledger's writer makes this change.
fn needs_open_ledger(write: &Write) -> bool {
    match write {
        Write::Add { is_recovery, .. } => !is_recovery,
        Write::Lac { .. } => true,
        Write::Fence(_) | Write::Force => false,
    }
}

/// One connection's writes that wait for the check of their ledger.
pub(crate) struct HeldWrites {
    ledgers: Arc<OpenLedgers>,
    calls: HashMap<i64, Vec<WriteCall>>,
    checks: JoinSet<(i64, Result<(), Status>)>,
}

impl HeldWrites {
    pub(crate) fn new(ledgers: Arc<OpenLedgers>) -> HeldWrites {
        HeldWrites {
            ledgers,
            calls: HashMap::new(),
            checks: JoinSet::new(),
        }
    }

    /// Takes the calls that must wait out of `calls`. A ledger's ordinary adds keep their order;
    /// fences and recovery adds never wait.
    pub(crate) fn hold(&mut self, calls: &mut Vec<WriteCall>) {
        if calls.is_empty() || self.ledgers.store.is_none() {
            return;
        }
        let checked = self.ledgers.checked();
        let must_wait = |call: &mut WriteCall| {
            let ledger = &call.tag.ledger;
            // Another connection's check may have ended first.
            needs_open_ledger(&call.write)
                && (!checked.contains(ledger) || self.calls.contains_key(ledger))
        };
        let waiting: Vec<WriteCall> = calls.extract_if(.., must_wait).collect();
        drop(checked);
        for mut call in waiting {
            // Copies, so that a small request does not keep a whole input buffer.
            match &mut call.write {
                Write::Add { entry, .. } => {
                    let tail = Bytes::copy_from_slice(entry.tail());
                    *entry = EncodedEntry::from_parts(entry.header(), tail);
                }
                Write::Lac { body, .. } => *body = Bytes::copy_from_slice(body),
                Write::Fence(_) | Write::Force => {}
            }
            (self.ledgers.held_bytes).fetch_add(queued_bytes(&call), Ordering::Relaxed);
            let ledger = call.tag.ledger;
            let held = self.calls.entry(ledger).or_default();
            if held.is_empty() {
                let ledgers = Arc::clone(&self.ledgers);
                (self.checks).spawn(async move { (ledger, ledgers.check(ledger).await) });
            }
            held.push(call);
        }
    }

    /// Waits for a check. Returns its ledger's calls, or their results if they are refused. `None`
    /// if nothing is held. Cancel safe.
    pub(crate) async fn released(&mut self) -> Option<Result<Vec<WriteCall>, Vec<WriteResult>>> {
        let (ledger, result) = self.checks.join_next().await?.ok()?;
        let calls = self.calls.remove(&ledger)?;
        let bytes: u64 = calls.iter().map(queued_bytes).sum();
        self.ledgers.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let refusal = |call: WriteCall| WriteResult {
            tag: call.tag,
            is_fence: false,
            result,
        };
        Some(match result {
            Ok(()) => Ok(calls),
            Err(_) => Err(calls.into_iter().map(refusal).collect()),
        })
    }
}

impl Drop for HeldWrites {
    fn drop(&mut self) {
        let bytes: u64 = self.calls.values().flatten().map(queued_bytes).sum();
        self.ledgers.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}
