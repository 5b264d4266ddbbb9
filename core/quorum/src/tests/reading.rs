//! Reads.

use std::time::Duration;

use hulse_bookkeeper_wire::DigestType;
use hulse_bookkeeper_wire::metadata::LedgerMetadataFormat;
use hulse_model::ledger::{LedgerError, LedgerReply};
use hulse_model::paths::ledgers::ledger_path;

use super::cluster::{Cluster, Condition, SECOND, assert_retryable, end, entries, quorum};
use crate::Settings;

fn damage(cluster: &mut Cluster, bookie: usize, ledger: i64, entry: i64) {
    let stored = cluster.bookies[bookie].entries_mut(ledger).unwrap();
    let mut bytes = stored[&entry].to_vec();
    bytes[50] ^= 1;
    stored.insert(entry, bytes.into());
}

fn lose(cluster: &mut Cluster, bookie: usize, ledger: i64, entry: i64) {
    cluster.bookies[bookie]
        .entries_mut(ledger)
        .unwrap()
        .remove(&entry);
}

fn misplace(cluster: &mut Cluster, bookie: usize, ledger: i64, entry: i64) {
    let stored = cluster.bookies[bookie].entries_mut(ledger).unwrap();
    stored.insert(entry, stored[&0].clone());
}

fn assert_no_copy<T: std::fmt::Debug>(result: Result<T, LedgerError>, cause: &str) {
    match result {
        Err(LedgerError::NoIntactCopy(_, _, causes)) if causes.contains(cause) => {}
        other => panic!("expected {cause:?}, got {other:?}"),
    }
}

fn sealed(cluster: &mut Cluster, count: i64) -> i64 {
    let ledger = cluster.filled(quorum(2, 2, 2), count);
    cluster.seal(ledger, count).unwrap();
    ledger
}

#[test]
fn reads_are_pipelined_within_their_byte_limit() {
    let mut cluster = Cluster::new(2);
    let ledger = sealed(&mut cluster, 300);
    for (bytes_max, in_flight, count) in [(usize::MAX, 64, 300), (1050, 11, 10)] {
        let op_id = cluster.send_read(0, ledger, 0..1000, bytes_max);
        assert_eq!(cluster.messages.len(), in_flight);
        let result = Ok(entries(0..count));
        assert_eq!(
            cluster.reply(0, op_id),
            LedgerReply::Read {
                op_id,
                ledger,
                first: 0,
                result
            }
        );
    }
}

#[test]
fn concurrent_reads_share_their_requests() {
    let mut cluster = Cluster::new(2);
    let ledger = sealed(&mut cluster, 5);
    let op_ids = [0, 1].map(|_| cluster.send_read(0, ledger, 0..5, usize::MAX));
    assert_eq!(cluster.messages.len(), 5);
    for op_id in op_ids {
        let result = Ok(entries(0..5));
        assert_eq!(
            cluster.reply(0, op_id),
            LedgerReply::Read {
                op_id,
                ledger,
                first: 0,
                result
            }
        );
    }
}

#[test]
fn one_good_replica_is_enough() {
    for fault in [damage, lose, misplace] {
        let mut cluster = Cluster::new(2);
        let ledger = sealed(&mut cluster, 4);
        fault(&mut cluster, 0, ledger, 1);
        fault(&mut cluster, 1, ledger, 2);
        assert_eq!(cluster.read(0, ledger, 0..4), Ok(entries(0..4)));
    }
}

#[test]
fn a_missing_entry_may_come_back_and_only_the_end_is_final() {
    let mut cluster = Cluster::new(2);
    let ledger = sealed(&mut cluster, 4);
    let backup = cluster.bookies.clone();
    (0..2).for_each(|bookie| lose(&mut cluster, bookie, ledger, 2));
    assert_eq!(cluster.read(0, ledger, 0..4), Ok(entries(0..2)));
    assert_no_copy(cluster.read(0, ledger, 2..4), "bookie:0: no such entry");
    cluster
        .bookies
        .iter_mut()
        .for_each(|bookie| bookie.retain_ledgers(|_| false));
    assert_no_copy(cluster.read(0, ledger, 0..4), "no such ledger");
    assert_eq!(
        cluster.read(0, ledger, 4..5),
        Err(LedgerError::NoSuchEntry(ledger, 4))
    );
    assert_eq!(cluster.stats().read_errors, 3);
    cluster.bookies = backup;
    assert_eq!(cluster.read(0, ledger, 0..4), Ok(entries(0..4)));
}

#[test]
fn an_entry_is_corrupt_only_if_every_copy_is() {
    let mut cluster = Cluster::new(2);
    let ledger = sealed(&mut cluster, 2);
    damage(&mut cluster, 0, ledger, 1);
    cluster.conditions[1] = Condition::Down;
    assert_retryable(cluster.read(0, ledger, 1..2), "digest mismatch");
    cluster.conditions[1] = Condition::Up;
    damage(&mut cluster, 1, ledger, 1);
    assert!(matches!(
        cluster.read(0, ledger, 1..2),
        Err(LedgerError::Corrupt(_, 1, _))
    ));
}

#[test]
fn an_entry_has_no_intact_copy_only_once_all_its_bookies_have_said_so() {
    let mut cluster = Cluster::new(2);
    let ledger = sealed(&mut cluster, 2);
    lose(&mut cluster, 0, ledger, 1);
    cluster.conditions[1] = Condition::Faulty;
    assert_no_copy(cluster.read(0, ledger, 1..2), "I/O error");
    cluster.conditions[1] = Condition::Down;
    assert_retryable(cluster.read(0, ledger, 1..2), "no such entry");
}

#[test]
fn a_slow_replica_costs_the_speculative_timeout_once() {
    // Without the setting, it costs the silence that makes a bookie unresponsive.
    for (speculative_read_timeout, seconds) in [(SECOND, 1), (Duration::ZERO, 2)] {
        let mut cluster = Cluster::with(
            2,
            Settings {
                speculative_read_timeout,
                ..Settings::default()
            },
        );
        let ledger = sealed(&mut cluster, 200);
        let preferred = cluster.ensemble(ledger)[ledger as usize % 2];
        cluster.conditions[preferred] = Condition::Paused;
        let start = cluster.now.instant;
        for _ in 0..2 {
            assert_eq!(cluster.read(0, ledger, 0..200), Ok(entries(0..200)));
        }
        assert_eq!(cluster.now.instant.since(start), seconds * SECOND);
        assert!(cluster.stats().speculative_reads > 0);
    }
}

#[test]
fn stale_metadata_is_refreshed() {
    let mut cluster = Cluster::new(2);
    let ledger = sealed(&mut cluster, 4);
    for position in 0..2 {
        let target = cluster.add_bookie();
        cluster.rereplicate(ledger, 0, position, target);
    }
    cluster.conditions[..2].fill(Condition::Down);
    assert_eq!(cluster.read(0, ledger, 0..4), Ok(entries(0..4)));
    cluster.write_key(&ledger_path(ledger), None);
    cluster
        .bookies
        .iter_mut()
        .for_each(|bookie| bookie.retain_ledgers(|_| false));
    assert_eq!(
        cluster.read(0, ledger, 0..4),
        Err(LedgerError::NoSuchLedger(ledger))
    );
}

#[test]
fn a_writer_reads_only_confirmed_entries_until_its_ledger_is_recovered() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 2);
    let slow = cluster.ensemble(ledger)[(ledger as usize + 1) % 2];
    cluster.conditions[slow] = Condition::Paused;
    cluster.send_appends(ledger, 2..3);
    assert_eq!(cluster.read(0, ledger, 0..9), Ok(entries(0..2)));
    assert_retryable(cluster.read(0, ledger, 2..9), "not confirmed");
    cluster.messages.clear();
    cluster.conditions[slow] = Condition::Faulty;
    cluster.add_bookie();
    assert_eq!(cluster.recover(ledger), Ok(end(3)));
    assert_eq!(cluster.read(0, ledger, 2..9), Ok(entries(2..3)));
}

#[test]
fn the_end_of_another_writers_open_ledger_is_not_final() {
    let mut cluster = Cluster::new(2);
    let (ledger, reader) = (cluster.filled(quorum(2, 2, 2), 2), cluster.add_client());
    assert_eq!(cluster.read(reader, ledger, 0..9), Ok(entries(0..2)));
    assert_retryable(cluster.read(reader, ledger, 2..9), "no bookie supplied");
}

#[test]
fn the_digest_type_and_password_come_from_the_ledger() {
    for digest_type in [DigestType::Crc32, DigestType::Mac, DigestType::Dummy] {
        let password = b"secret".to_vec();
        let mut cluster = Cluster::with(
            2,
            Settings {
                digest_type,
                password,
                ..Settings::default()
            },
        );
        let ledger = cluster.filled(quorum(2, 2, 2), 3);
        cluster.settings = Settings::default();
        assert_eq!(cluster.recover(ledger), Ok(end(3)));
        assert_eq!(cluster.read(1, ledger, 0..3), Ok(entries(0..3)));
    }
}

#[test]
fn invalid_metadata_is_an_error_that_skips_nothing() {
    let edits: [fn(&mut LedgerMetadataFormat); 7] = [
        |stored| stored.segment.clear(),
        |stored| stored.segment[0].first_entry_id = 1,
        |stored| stored.segment[0].ensemble_member.truncate(1),
        |stored| {
            stored.segment[0]
                .ensemble_member
                .fill("bookie:0".to_owned())
        },
        |stored| stored.quorum_size = -1,
        |stored| stored.digest_type = Some(9),
        |stored| stored.state = 9,
    ];
    for edit in edits {
        let mut cluster = Cluster::new(2);
        let ledger = sealed(&mut cluster, 1);
        cluster.edit_metadata(ledger, edit);
        assert_retryable(cluster.recover(ledger), "is invalid");
        assert_retryable(cluster.read(1, ledger, 0..1), "is invalid");
    }
}

#[test]
fn cached_metadata_of_a_ledger_that_another_client_deleted_expires() {
    let mut cluster = Cluster::new(2);
    let deleted = sealed(&mut cluster, 1);
    cluster.write_key(&ledger_path(deleted), None);
    sealed(&mut cluster, 1);
    assert_eq!(cluster.read(0, deleted, 0..1), Ok(entries(0..1)));

    cluster.wait(600 * SECOND);
    sealed(&mut cluster, 1);
    assert_eq!(
        cluster.read(0, deleted, 0..1),
        Err(LedgerError::NoSuchLedger(deleted))
    );
}
