//! Deletes the ledgers that a crash has left between their creation and the write that would have listed them.
//!
//! Clusters can share bookies, and a store can be restored, so that nothing lists a ledger does not prove
//! much. A ledger goes only if all of this holds in two scans, between which its metadata has not changed:
//!
//! - Its label names a topic of this cluster, with that topic's time of creation.
//! - It is a cursor's, or else it has no entry on any bookie and the topic has gone on to a later one.
//! - Every key could be read, and neither a restore nor a takeover is under way.

use crate::references::References;
use hulse_auto_recovery::ledger::{self, BATCH_LEDGERS, StoredLedger};
use hulse_auto_recovery::{Error, Settings, Store, inventory, restore};
use hulse_managed_ledger::formats::label::{Contents, Label};
use std::time::Duration;

/// A scan reads every topic's keys. Without suspects, the next one comes after so many intervals.
const QUIET_INTERVALS: u32 = 24;

/// Collects for the life of the process, while it is the leader. No step on a ledger may take `interval`.
pub(crate) async fn collect_continuously(
    [store, pulsar]: [Store; 2],
    settings: Settings,
    interval: Duration,
    is_leader: impl Fn() -> bool,
) {
    let (mut suspects, mut pause) = (Vec::new(), interval);
    loop {
        tokio::time::sleep(pause).await;
        pause = interval;
        let earlier = std::mem::take(&mut suspects);
        if !is_leader() {
            continue;
        }
        match collect([&store, &pulsar], &settings, &earlier).await {
            Ok(found) if found.is_empty() => pause = interval * QUIET_INTERVALS,
            Ok(found) => suspects = found,
            Err(error) => tracing::warn!("cannot look for orphaned ledgers: {error}"),
        }
    }
}

/// Deletes the orphans that are among the `earlier` ones, and returns the others.
async fn collect(
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
    earlier: &[StoredLedger],
) -> Result<Vec<StoredLedger>, Error> {
    let mut suspects = Vec::new();
    for orphan in find([store, pulsar], settings).await? {
        if !earlier.contains(&orphan) {
            suspects.push(orphan);
        } else if orphan.delete(store).await? {
            let name = crate::ledger_name(orphan.id, &orphan.label());
            tracing::info!("deleted {name}, which nothing lists");
        }
    }
    Ok(suspects)
}

async fn find(
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
) -> Result<Vec<StoredLedger>, Error> {
    // In this order, a ledger that is listed soon after its creation is no suspect.
    let mut unlisted = ledger::ids(store).await?;
    let references = References::read(pulsar).await?;
    if !references.are_conclusive() || restore::evidence(store).await?.is_some() {
        return Ok(Vec::new());
    }
    let listed = references.ledgers();
    unlisted.retain(|ledger| !listed.contains(ledger));
    let (mut orphans, mut passed) = (Vec::new(), Vec::new());
    for batch in unlisted.chunks(BATCH_LEDGERS) {
        for stored in StoredLedger::read_all(store, batch)
            .await?
            .into_iter()
            .flatten()
        {
            let Some(label) = Label::parse(&stored.label()) else {
                continue;
            };
            let Some(topic) = references.topic_of(pulsar, &label) else {
                continue;
            };
            match label.contents {
                Contents::Cursor(_) => orphans.push(stored),
                Contents::Entries if topic.has_passed(stored.id) => passed.push(stored),
                Contents::Entries | Contents::Compacted => {}
            }
        }
    }
    if !passed.is_empty()
        && let Some(written) = inventory::written_ledgers(store, settings).await?
    {
        passed.retain(|stored| !written.contains(&stored.id));
        orphans.extend(passed);
    }
    Ok(orphans)
}

#[cfg(test)]
mod tests;
