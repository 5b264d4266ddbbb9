//! The part of the status that asks the servers themselves, because the metadata can look sound for a
//! while after one has failed or returned.

use super::single_loss::{self, LEDGERS_MAX};
use hulse_auto_recovery::copy_count::{self, ShortCopies};
use hulse_auto_recovery::ledger::Scan;
use hulse_auto_recovery::{Error, Settings, Store};
use hulse_remote_metadata::ServerState;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Adds `singleLosses` and further problems to the result of [`super::read`]. `servers` are those of each
/// metadata store.
pub async fn add(
    status: &mut Value,
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
    servers: &[Vec<ServerState>],
    examines_all: bool,
) -> Result<(), Error> {
    let mut short = ShortCopies::new();
    if examines_all || has_few_ledgers(store).await? {
        short = copy_count::find_quickly(store, settings).await?;
    }
    status["singleLosses"] =
        single_loss::read([store, pulsar], servers, &short, examines_all).await?;
    if let Some(problems) = status["problems"].as_array_mut() {
        problems.extend(problems_of(servers, &short));
    }
    Ok(())
}

async fn has_few_ledgers(store: &Store) -> Result<bool, Error> {
    let (mut scan, mut count) = (Scan::new(store), 0);
    while count <= LEDGERS_MAX
        && let Some(batch) = scan.next_batch().await?
    {
        count += batch.len();
    }
    Ok(count <= LEDGERS_MAX)
}

fn problems_of(servers: &[Vec<ServerState>], short: &ShortCopies) -> Vec<Value> {
    let problem = |kind, message| json!({"kind": kind, "blocksWrites": false, "message": message});
    let mut problems = Vec::new();
    for server in servers.iter().flatten().filter(|server| !server.is_up) {
        let address = &server.address;
        let message =
            format!("the metadata store's server {address} does not answer, or has no majority");
        problems.push(problem("metadataServerDown", message));
    }
    let mut counts = BTreeMap::<&str, usize>::new();
    for bookie in short.values().flatten() {
        *counts.entry(bookie).or_default() += 1;
    }
    for (bookie, count) in counts {
        let message = format!(
            "bookie {bookie} lacks entries of {count} ledgers; auto-recovery adds them soon after its return \
             or within an hour, and `hulse cluster check --repair` now"
        );
        problems.push(problem("copiesMissing", message));
    }
    problems
}
