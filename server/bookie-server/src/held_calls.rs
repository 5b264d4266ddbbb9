//! Holds requests while their ledger's metadata is read. The rules are the [`Gate`]'s.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hulse_auto_recovery::Store;
use hulse_bookie::node::{Finding, Gate, Lookup};
use hulse_bookkeeper_wire::server::{Call, Operation, Write};
use hulse_bookkeeper_wire::{EncodedEntry, Status};
use hulse_model::paths::ledgers::ledger_path_under;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::restore_checks::Generations;
use crate::store::{WRITE_OVERHEAD_BYTES, queued_bytes};

/// How long requests wait for the metadata store before they fail.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a server needs to know as a member of a cluster.
pub(crate) struct Membership {
    pub(crate) store: Store,
    pub(crate) id: String,
    /// The answer to identity requests, which is also in the registration.
    pub(crate) identity: String,
    pub(crate) generations: Generations,
}

/// The checks that the connections share.
pub(crate) struct LedgerChecks {
    membership: Membership,
    lookup: Lookup,
    gate: Gate,
    held_bytes: AtomicU64,
    failures: AtomicU64,
    /// The last ledger whose id was found to belong to an older one here.
    reused: watch::Sender<Option<i64>>,
}

impl LedgerChecks {
    pub(crate) fn new(membership: Membership, lookup: Lookup) -> LedgerChecks {
        LedgerChecks {
            gate: Gate::new(lookup.clone(), &membership.id),
            membership,
            lookup,
            held_bytes: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            reused: watch::Sender::default(),
        }
    }

    pub(crate) fn identity(&self) -> &str {
        &self.membership.identity
    }

    pub(crate) fn generations(&self) -> &Generations {
        &self.membership.generations
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.gate
    }

    pub(crate) fn reused(&self) -> &watch::Sender<Option<i64>> {
        &self.reused
    }

    /// The size of the requests that all connections hold.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// With `awaits_ensemble`, an open ledger gets time to name this bookie: earlier versions of
    /// Hulse send entries to a replacement before they have changed the metadata.
    async fn check(&self, ledger: i64, awaits_ensemble: bool) -> Result<Finding, Status> {
        let mut result = Err("the metadata store does not answer".to_owned());
        let attempts = async {
            loop {
                result = self.examine(ledger).await;
                match &result {
                    Ok(finding) if !awaits_ensemble || !finding.may_soon_name_bookie() => break,
                    _ => sleep(RETRY_DELAY).await,
                }
            }
        };
        let _ = timeout(CHECK_TIMEOUT, attempts).await;
        if result.as_ref().is_ok_and(Finding::is_reused) {
            self.reused.send_replace(Some(ledger));
        }
        result.map_err(|reason| {
            let failures = self.failures.fetch_add(1, Ordering::Relaxed) + 1;
            // Clients retry, so only some are logged.
            if failures.is_power_of_two() {
                tracing::warn!(ledger, failures, "cannot check a ledger's state: {reason}");
            }
            Status::IO
        })
    }

    async fn examine(&self, ledger: i64) -> Result<Finding, String> {
        let (store, gate) = (&self.membership.store, self.gate.clone());
        let found = match ledger {
            ..0 => Ok(None),
            _ => store.get(&ledger_path_under(store.root(), ledger)).await,
        };
        let (value, _) = found.map_err(|error| error.to_string())?.unzip();
        let examine = move || gate.examine(ledger, value.as_deref());
        match self.lookup.has(ledger) {
            true => (tokio::task::spawn_blocking(examine).await).map_err(|it| it.to_string()),
            false => Ok(examine()),
        }
    }
}

/// One connection's requests that wait for the check of their ledger.
pub(crate) struct HeldCalls {
    /// Without a metadata store, nothing is checked.
    checks: Option<Arc<LedgerChecks>>,
    calls: HashMap<i64, Vec<Call>>,
    count: usize,
    running: JoinSet<(i64, Result<Finding, Status>)>,
}

impl HeldCalls {
    pub(crate) fn new(checks: Option<Arc<LedgerChecks>>) -> HeldCalls {
        HeldCalls {
            checks,
            calls: HashMap::new(),
            count: 0,
            running: JoinSet::new(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the request unless it must wait. A ledger's requests keep their order.
    pub(crate) fn pass(&mut self, mut call: Call, is_identified: bool) -> Option<Call> {
        let (Some(checks), ledger) = (&self.checks, call.tag.ledger) else {
            return Some(call);
        };
        let is_behind = self.count > 0 && self.calls.contains_key(&ledger);
        if !is_behind && checks.gate.passes(&call, is_identified) {
            return Some(call);
        }
        // Copies, so that a small request does not keep a whole input buffer.
        match &mut call.operation {
            Operation::Write(Write::Add { entry, .. }) => {
                let tail = Bytes::copy_from_slice(entry.tail());
                *entry = EncodedEntry::from_parts(entry.header(), tail);
            }
            Operation::Write(Write::Lac { body, .. }) => *body = Bytes::copy_from_slice(body),
            _ => {}
        }
        (checks.held_bytes).fetch_add(held_bytes(&call), Ordering::Relaxed);
        if !is_behind {
            let is_writer = matches!(
                call.operation,
                Operation::Write(Write::Add {
                    is_recovery: false,
                    ..
                })
            );
            let checks = Arc::clone(checks);
            let awaits_ensemble = is_writer && !is_identified;
            (self.running)
                .spawn(async move { (ledger, checks.check(ledger, awaits_ensemble).await) });
        }
        self.calls.entry(ledger).or_default().push(call);
        self.count += 1;
        None
    }

    /// Waits for a check. Returns its ledger's requests, each with whether it may be served. `None`
    /// if nothing is held. Cancel safe.
    pub(crate) async fn released(
        &mut self,
        is_identified: bool,
    ) -> Option<Vec<(Call, Result<(), Status>)>> {
        let (ledger, finding) = self.running.join_next().await?.ok()?;
        let (checks, calls) = (self.checks.as_ref()?, self.calls.remove(&ledger)?);
        self.count -= calls.len();
        let bytes: u64 = calls.iter().map(held_bytes).sum();
        checks.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let judge = |call: Call| {
            // A read has only waited for its turn. An I/O error would tell its client that the copy is bad.
            if !Gate::applies_to(&call) {
                return (call, Ok(()));
            }
            let finding = finding.as_ref().map_err(|status| *status);
            let verdict = finding.and_then(|it| checks.gate.admit(&call, is_identified, it));
            (call, verdict)
        };
        Some(calls.into_iter().map(judge).collect())
    }
}

impl Drop for HeldCalls {
    fn drop(&mut self) {
        if let Some(checks) = &self.checks {
            let bytes: u64 = self.calls.values().flatten().map(held_bytes).sum();
            checks.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

fn held_bytes(call: &Call) -> u64 {
    match &call.operation {
        Operation::Write(write) => queued_bytes(write),
        _ => WRITE_OVERHEAD_BYTES,
    }
}
