//! Keeps the last part of the disk for the tenants that store little.
//!
//! The *capacity* is what all topics store plus what they may still write, so other programs' files do not
//! count. Once less than the reserve of it is left, the producers of tenants that store more than that are blocked.

use crate::context::BrokerContext;
use crate::counters::get;
use hulse_shard::{ShardInput, ShardRequest, ShardResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The broker's own topics, such as transaction logs, neither need a reserve nor may be blocked.
const SYSTEM_TENANT: &str = "pulsar";

/// A count is trusted this long. Topics that are loaded later, and links, add bytes that no client has sent.
const COUNT_LIFETIME: Duration = Duration::from_secs(30);

/// Counting reads the statistics of all topics. A pause of so many times its duration follows.
const PAUSE_FACTOR: u32 = 10;

/// The bytes that each tenant's topics store. It lacks those that were not loaded since the start.
type Usage = BTreeMap<String, u64>;

struct Count {
    stored: u64,
    at: Instant,
    bytes_read: u64,
}

/// Follows the bytes that publishing may still use, for the life of the process.
pub async fn enforce(broker: Arc<BrokerContext>, mut publishable: watch::Receiver<u64>) {
    let percent = broker.settings.disk_reserve_percent;
    if percent == 0 {
        return;
    }
    let mut blocked = BTreeSet::new();
    let mut last_count: Option<Count> = None;
    while publishable.changed().await.is_ok() {
        let left = *publishable.borrow_and_update();
        let disk_bytes = get(&broker.counters.disk_total_bytes);
        let bytes_read = get(&broker.counters.bytes_read);
        let reserve = |stored: u64| {
            // Offloaded ledgers count as stored, but need no disk.
            let capacity = stored.saturating_add(left).min(disk_bytes);
            // Space is taken a segment at a time, which would step over a smaller reserve.
            (capacity / 100 * percent).max(broker.settings.segment_bytes)
        };
        let stored_max = match &last_count {
            Some(count) if count.at.elapsed() < COUNT_LIFETIME => {
                count.stored + (bytes_read - count.bytes_read)
            }
            _ => disk_bytes,
        };
        if blocked.is_empty() && left >= reserve(stored_max) {
            continue;
        }
        let at = Instant::now();
        let Some(usage) = count_usage(&broker).await else {
            continue;
        };
        let stored = usage.values().sum();
        last_count = Some(Count {
            stored,
            at,
            bytes_read,
        });
        let now_blocked = tenants_to_block(&usage, left, reserve(stored), !blocked.is_empty());
        if now_blocked != blocked {
            blocked = now_blocked;
            announce(&broker, &blocked);
        }
        sleep(at.elapsed() * PAUSE_FACTOR).await;
    }
}

fn tenants_to_block(usage: &Usage, left: u64, reserve: u64, is_blocking: bool) -> BTreeSet<String> {
    // Otherwise producers would be disconnected again after every few messages.
    let margin = if is_blocking { reserve / 4 } else { 0 };
    let is_large = |bytes: &u64| *bytes > reserve;
    if left >= reserve + margin || usage.values().all(is_large) {
        return BTreeSet::new();
    }
    let large = usage.iter().filter(|(_, bytes)| is_large(bytes));
    large.map(|(tenant, _)| tenant.clone()).collect()
}

/// `None` if a shard times out.
async fn count_usage(broker: &BrokerContext) -> Option<Usage> {
    let mut usage = Usage::new();
    for inbox in &broker.inboxes {
        let mut last = None;
        loop {
            let request = |id| ShardRequest::Stats { id, last };
            let response = broker.shard_client.request(inbox, request).await?;
            let ShardResponse::Stats { topics, logs, .. } = response else {
                return None;
            };
            for entry in &topics {
                let tenant = entry.topic.namespace().tenant();
                if tenant != SYSTEM_TENANT {
                    *usage.entry(tenant.to_owned()).or_default() += entry.stats.bytes_stored;
                }
            }
            let is_last_page = logs.is_some();
            if is_last_page {
                break;
            }
            last = topics.last().map(|entry| entry.topic.clone());
        }
    }
    Some(usage)
}

fn announce(broker: &BrokerContext, blocked: &BTreeSet<String>) {
    if blocked.is_empty() {
        tracing::info!("all tenants may use the disk again");
    } else {
        tracing::error!(
            "the disk is nearly full, and its rest is kept for the tenants that store little. Publishing is \
             blocked for {blocked:?}. Consume or delete their messages, enlarge the disk, or lower \
             hulse.diskReservePercent"
        );
    }
    for inbox in &broker.inboxes {
        inbox.push([ShardInput::DiskSharesExceeded(blocked.clone())]);
    }
}

#[cfg(test)]
mod tests;
