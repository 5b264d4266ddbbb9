//! Conformance tests for ledger stores. Each check gets a new store and panics on a violation.

use std::collections::BTreeSet;

use bytes::Bytes;
use hulse_io::Rng;

use crate::interface::{Entry, LedgerError, LedgerReply, LedgerRequest, OpId};

mod client;
mod contract;
mod fault_injection;

use client::Client;

/// A store and its environment.
pub trait StoreUnderTest {
    /// Submits requests in order.
    fn submit(&mut self, requests: Vec<LedgerRequest>);
    /// Lets the store make progress and returns its replies. Called repeatedly.
    fn step(&mut self) -> Vec<LedgerReply>;
    /// Crashes the calling process and starts a new one on the same store. Pending requests never
    /// get a reply.
    fn restart(&mut self);
}

/// Runs every check on stores without injected errors.
pub fn run(mut make: impl FnMut() -> Box<dyn StoreUnderTest>) {
    for (name, check) in contract::CHECKS {
        println!("ledger-store suite: {name}");
        check(&mut Client::new(make()));
    }
}

/// Runs a random workload with restarts on stores that may delay, reorder or time out. Checks that
/// no confirmed entry is lost, order is kept, and each request gets at most one reply (exactly one
/// without a restart). `make` is called once per seed.
pub fn run_with_faults(
    seeds: u64,
    mut make: impl FnMut(u64) -> Box<dyn StoreUnderTest>,
    rng: impl Fn(u64) -> Box<dyn Rng>,
) {
    for seed in 0..seeds {
        println!("ledger-store suite: fault injection, seed {seed}");
        fault_injection::run(&mut Client::new(make(seed)), &mut *rng(seed));
    }
}

/// A body that identifies its ledger and entry.
fn body(ledger: i64, entry: i64) -> Bytes {
    let text = format!("body of {ledger}:{entry} ");
    Bytes::from(text.repeat(1 + entry.rem_euclid(40) as usize * 7 % 40))
}

/// The sum of body bytes up to an entry.
fn length(ledger: i64, entry: i64) -> u64 {
    (0..=entry)
        .map(|entry| body(ledger, entry).len() as u64)
        .sum()
}

fn entries(ledger: i64, numbers: impl Iterator<Item = i64>) -> Vec<Entry> {
    let entry = |entry| Entry {
        entry,
        body: body(ledger, entry),
    };
    numbers.map(entry).collect()
}

/// Allocates operation ids and checks that each gets only one reply.
#[derive(Debug, Default)]
struct OpIds {
    last: OpId,
    pending: BTreeSet<OpId>,
}

impl OpIds {
    fn allocate(&mut self) -> OpId {
        self.last += 1;
        self.pending.insert(self.last);
        self.last
    }

    fn complete(&mut self, op_id: OpId) {
        assert!(
            self.pending.remove(&op_id),
            "duplicate or unexpected reply for operation {op_id}"
        );
    }
}

fn is_timeout<T>(result: &Result<T, LedgerError>) -> bool {
    matches!(result, Err(LedgerError::Timeout(_)))
}
