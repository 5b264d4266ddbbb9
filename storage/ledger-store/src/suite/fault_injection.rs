//! A random workload on a store with injected faults.

use std::collections::BTreeMap;

use hulse_io::Rng;

use super::client::Client;
use super::{entries, is_timeout, length};
use crate::interface::LedgerError;

const ROUNDS: usize = 60;

/// The state that the client expects.
#[derive(Default)]
struct Model {
    /// Ledgers being written: the last entry sent.
    open: BTreeMap<i64, i64>,
    /// The last confirmed entry of every ledger that should exist.
    confirmed: BTreeMap<i64, i64>,
    /// The last entry of each recovered or sealed ledger.
    ends: BTreeMap<i64, i64>,
}

pub(super) fn run(client: &mut Client, rng: &mut dyn Rng) {
    let mut model = Model::default();
    for _ in 0..ROUNDS {
        step(client, rng, &mut model);
        client.step();
        model.record_replies(client);
    }
    let ledgers: Vec<i64> = model.confirmed.keys().copied().collect();
    for ledger in ledgers {
        recover(client, &mut model, ledger);
        check_entries(client, &model, ledger);
    }
}

fn step(client: &mut Client, rng: &mut dyn Rng, model: &mut Model) {
    let pick = rng.below(model.open.len().max(1) as u64) as usize;
    let ledger = model.open.keys().nth(pick).copied();
    match (rng.below(12), ledger) {
        (0, _) | (_, None) => {
            if let Ok(ledger) = client.try_create() {
                assert!(
                    !model.confirmed.contains_key(&ledger),
                    "id {ledger} was given out twice"
                );
                model.open.insert(ledger, -1);
                model.confirmed.insert(ledger, -1);
            }
        }
        (1, Some(ledger)) => recover(client, model, ledger),
        (2, _) => {
            let pick = rng.below(model.confirmed.len() as u64) as usize;
            if let Some(ledger) = model.confirmed.keys().nth(pick).copied() {
                check_confirmed(client, model, ledger);
            }
        }
        (3, Some(_)) if rng.chance(1, 4) => {
            client.restart();
            client.appended.clear();
            model.open.clear();
        }
        (_, Some(ledger)) => {
            let sent = model.open.entry(ledger).or_insert(-1);
            let next = *sent + 1;
            *sent += 1 + rng.below(3) as i64;
            let last = *sent;
            client.send_appends(ledger, next..last + 1);
        }
    }
}

/// Retries on `Timeout`, which leaves the outcome unknown.
fn recover(client: &mut Client, model: &mut Model, ledger: i64) {
    let sent = model.open.remove(&ledger);
    let (last, sum) = loop {
        match client.recover(ledger) {
            Ok(end) => break end,
            Err(LedgerError::Timeout(_)) => {}
            Err(error) => panic!("ledger {ledger} cannot be recovered: {error}"),
        }
    };
    model.record_replies(client);
    let confirmed = model.confirmed.get(&ledger).copied().unwrap_or(-1);
    assert!(
        last >= confirmed,
        "ledger {ledger} ends at {last}, {confirmed} was confirmed"
    );
    assert!(
        sent.is_none_or(|sent| last <= sent),
        "ledger {ledger} ends at {last}, {sent:?} was sent"
    );
    assert_eq!(sum, length(ledger, last), "length of ledger {ledger}");
    let end = *model.ends.entry(ledger).or_insert(last);
    assert_eq!(end, last, "the end of ledger {ledger} moved");
}

fn check_confirmed(client: &mut Client, model: &Model, ledger: i64) {
    let confirmed = model.confirmed.get(&ledger).copied().unwrap_or(-1);
    if confirmed < 0 {
        return;
    }
    match client.read(ledger, 0, confirmed, usize::MAX) {
        Ok(found) => assert_eq!(found, entries(ledger, 0..confirmed + 1)),
        result => assert!(
            is_timeout(&result),
            "ledger {ledger} to {confirmed}: {result:?}"
        ),
    }
}

fn check_entries(client: &mut Client, model: &Model, ledger: i64) {
    let end = model.ends.get(&ledger).copied().unwrap_or(-1);
    for _ in 0..100 {
        match client.read(ledger, 0, end.max(0), usize::MAX) {
            Err(LedgerError::NoSuchEntry(..)) if end < 0 => return,
            Err(LedgerError::Timeout(_)) => {}
            result => return assert_eq!(result, Ok(entries(ledger, 0..end + 1))),
        }
    }
}

impl Model {
    /// Append replies must arrive in order, and none may succeed after a failure.
    fn record_replies(&mut self, client: &Client) {
        for (ledger, replies) in &client.appended {
            let numbers: Vec<i64> = replies.iter().map(|(entry, _)| *entry).collect();
            assert!(
                numbers.is_sorted(),
                "replies for ledger {ledger} arrived as {numbers:?}"
            );
            let good = replies
                .iter()
                .take_while(|(_, result)| result.is_ok())
                .count();
            assert!(
                replies[good..].iter().all(|(_, result)| result.is_err()),
                "ledger {ledger} accepted entries after a failed one: {replies:?}"
            );
            if let Some((entry, _)) = replies[..good].last()
                && let Some(confirmed) = self.confirmed.get_mut(ledger)
            {
                *confirmed = (*entry).max(*confirmed);
            }
        }
    }
}
