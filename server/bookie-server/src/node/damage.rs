//! Looks for entries that the disk can no longer return, and marks their ledgers for auto-recovery.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hulse_auto_recovery::ledger::{self, StoredLedger};
use hulse_auto_recovery::marks::{self, Mark};
use hulse_auto_recovery::{Error, Store};
use hulse_bookie::node::{Lookup, Scrub};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Status, blocking};

const REPORT_PERIOD: Duration = Duration::from_secs(1);
/// The longest time from a start to the first scrub.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(600);
/// What a read of the disk counts as at least, so that small ledgers are not read too fast.
const STEP_BYTES_MIN: usize = 16 * 1024;

/// Marks the ledgers in which a read has found damage, or all if the log has lost records.
pub(super) async fn report(store: Store, id: String, lookup: Lookup) {
    let (mut damaged, mut marks_all) = (BTreeSet::new(), lookup.may_be_incomplete());
    loop {
        if marks_all && let Ok(named) = ledger::naming(&store, &id).await {
            damaged.extend(named.into_iter().map(|(ledger, _)| ledger));
            marks_all = false;
        }
        let lookup = lookup.clone();
        damaged.extend(
            blocking(move || lookup.take_damaged())
                .await
                .unwrap_or_default(),
        );
        while let Some(&ledger) = damaged.first()
            && mark(&store, &id, ledger).await.is_ok()
        {
            damaged.remove(&ledger);
        }
        sleep(REPORT_PERIOD).await;
    }
}

async fn mark(store: &Store, id: &String, ledger: i64) -> Result<(), Error> {
    let is_named = (StoredLedger::read(store, ledger).await?).is_some_and(|it| it.names(id));
    let is_marked = (Mark::read(store, ledger).await?).is_some_and(|it| it.bookies.contains(id));
    if is_named && !is_marked {
        tracing::warn!("this bookie's copy of ledger {ledger} is damaged; marking it for repair");
        marks::mark(store, ledger, std::slice::from_ref(id)).await?;
    }
    Ok(())
}

/// Reads all entries once in each interval, or as often as the rate allows.
pub(super) async fn scrub(
    lookup: Lookup,
    interval: Duration,
    bytes_per_second: u64,
    status: Arc<Status>,
) {
    sleep(interval.min(FIRST_SCRUB_DELAY)).await;
    loop {
        let (started, mut ledgers) = (Instant::now(), lookup.ledgers());
        // A bookie that restarts often would otherwise never reach its last ledgers.
        let first = RandomState::new().hash_one(0) as usize % ledgers.len().max(1);
        ledgers.rotate_left(first);
        for ledger in ledgers {
            let lookup = lookup.clone();
            let mut next = blocking(move || step(Scrub::new(lookup, ledger))).await;
            while let Ok((scrub, bytes)) = next {
                let counted = bytes.unwrap_or(0).max(STEP_BYTES_MIN);
                sleep(Duration::from_secs_f64(
                    counted as f64 / bytes_per_second as f64,
                ))
                .await;
                let Some(bytes) = bytes else { break };
                (status.scrubbed_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
                next = blocking(move || step(scrub)).await;
            }
        }
        status.scrubs.fetch_add(1, Ordering::Relaxed);
        sleep_until(started + interval).await;
    }
}

fn step(mut scrub: Scrub) -> (Scrub, Option<usize>) {
    let bytes = scrub.next();
    (scrub, bytes)
}
