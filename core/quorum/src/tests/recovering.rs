//! Fencing and recovery.

use hulse_bookkeeper_wire::Request;
use hulse_bookkeeper_wire::metadata::{State, closed, sealed_end};
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};

use super::cluster::{Cluster, Condition, Message, SECOND, assert_retryable, end, entries, quorum};

#[test]
fn the_fence_survives_the_client_that_set_it() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 3, 2), 5);
    assert_eq!(cluster.recover(ledger), Ok(end(5)));
    cluster.metadata_condition = Condition::Down;
    assert_eq!(cluster.append(ledger, 5), Err(LedgerError::Fenced(ledger)));
    assert_eq!(cluster.seal(ledger, 5), Err(LedgerError::Fenced(ledger)));
}

#[test]
fn a_writer_cannot_escape_a_recovery_through_an_ensemble_change_or_a_seal() {
    for is_sealing in [false, true] {
        let mut cluster = Cluster::new(2);
        let ledger = cluster.filled(quorum(1, 1, 1), 1);
        let failed = cluster.ensemble(ledger)[0];
        cluster.conditions[failed] = Condition::Down;
        assert_retryable(
            cluster.recover(ledger),
            "too few bookies confirmed the fence",
        );
        let result = match is_sealing {
            true => cluster.seal(ledger, 1),
            false => cluster.append(ledger, 1),
        };
        assert_eq!(result, Err(LedgerError::Fenced(ledger)));
        assert_eq!(cluster.metadata(ledger).state(), State::InRecovery);
        cluster.conditions[failed] = Condition::Up;
        assert_eq!(cluster.recover(ledger), Ok(end(1)));
    }
}

/// Each of three bookies has the last entry, lacks it, is down, fails or does not respond.
#[test]
fn a_ledger_ends_only_where_enough_bookies_deny_the_next_entry() {
    for (ack, case) in (1..=3).flat_map(|ack| (0..125).map(move |case| (ack, case))) {
        let mut cluster = Cluster::new(3);
        let ledger = cluster.filled(quorum(3, 3, ack), 1);
        let states = [case % 5, case / 5 % 5, case / 25];
        for (bookie, state) in states.into_iter().enumerate() {
            match state {
                0 => {}
                1 => cluster.bookies[bookie].retain_ledgers(|_| false),
                2 => cluster.conditions[bookie] = Condition::Down,
                3 => cluster.conditions[bookie] = Condition::Faulty,
                _ => cluster.conditions[bookie] = Condition::Paused,
            }
        }
        cluster.settings.request_timeout = SECOND;
        for _ in 0..2 {
            cluster.add_bookie();
        }
        let count = |state| states.iter().filter(|found| **found == state).count() as u32;
        let (result, needed) = (cluster.recover(ledger), 3 - ack + 1);
        let context = format!("ack quorum {ack}, {states:?}: {result:?}");
        assert_eq!(result.is_ok(), count(0) + count(1) >= needed, "{context}");
        match result {
            Ok((-1, 0)) => assert!(count(1) >= needed, "{context}"),
            Ok(found) => assert_eq!(found, end(1), "{context}"),
            Err(_) => assert_eq!(sealed_end(&cluster.metadata(ledger)), None),
        }
    }
}

#[test]
fn a_damaged_copy_is_not_a_denial() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 3, 2), 1);
    cluster.bookies[0].retain_ledgers(|_| false);
    cluster.bookies[1]
        .entries_mut(ledger)
        .unwrap()
        .insert(0, "damaged".into());
    cluster.conditions[2] = Condition::Down;
    assert_retryable(cluster.recover(ledger), "entry 0 may have been confirmed");
    cluster.conditions[2] = Condition::Up;
    assert_eq!(cluster.recover(ledger), Ok(end(1)));
}

fn damage_everywhere(cluster: &mut Cluster, ledger: i64, entry: i64) {
    for bookie in &mut cluster.bookies {
        let stored = bookie.entries_mut(ledger).unwrap();
        stored.insert(entry, "damaged".into());
    }
}

#[test]
fn an_entry_without_a_good_copy_stays_in_the_ledger_only_for_an_operator() {
    for damaged in [vec![0], vec![4], vec![2, 4], vec![3, 4]] {
        let mut cluster = Cluster::new(3);
        let ledger = cluster.filled(quorum(3, 3, 2), 5);
        for entry in &damaged {
            damage_everywhere(&mut cluster, ledger, *entry);
        }
        assert_retryable(cluster.recover(ledger), "hulse cluster check --repair");

        cluster.settings.keeps_unreadable_entries = true;
        cluster.conditions[2] = Condition::Down;
        assert_retryable(cluster.recover(ledger), "may have been confirmed");
        cluster.conditions[2] = Condition::Up;
        let last_readable = (0..5).rfind(|entry| !damaged.contains(entry)).unwrap();
        let (_, length) = end(last_readable + 1);
        assert_eq!(cluster.recover(ledger), Ok((4, length)), "{damaged:?}");
        assert_eq!(cluster.read(0, ledger, 1..2), Ok(entries(1..2)));
        assert_eq!(cluster.append(ledger, 5), Err(LedgerError::Fenced(ledger)));
    }
}

#[test]
fn bookies_that_fail_every_request_give_a_ledger_no_end() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 3, 2), 2);
    cluster.settings.keeps_unreadable_entries = true;
    cluster.conditions.fill(Condition::Faulty);
    assert_retryable(
        cluster.recover(ledger),
        "entry 1000 may have been confirmed",
    );
    cluster.conditions.fill(Condition::Up);
    assert_eq!(cluster.recover(ledger), Ok(end(2)));
}

#[test]
fn every_read_of_a_recovery_fences() {
    let mut cluster = Cluster::new(3);
    let (ledger, client) = (cluster.filled(quorum(3, 2, 2), 5), cluster.add_client());
    cluster.send(client, |op_id| LedgerRequest::Recover { op_id, ledger });
    while let Some(message) = cluster.messages.pop_front() {
        assert!(!matches!(
            message,
            Message::Bookie(_, _, Request::Read { fence: None, ledger: read, .. }) if read == ledger
        ));
        cluster.deliver(message);
    }
    assert_eq!(sealed_end(&cluster.metadata(ledger)), Some(end(5)));
}

#[test]
fn recovered_entries_are_copied_unchanged_to_a_replacement() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 3);
    cluster.append_all(ledger, 3..100);
    let spare = cluster.add_bookie();
    cluster.conditions[0] = Condition::Down;
    assert_eq!(cluster.recover(ledger), Ok(end(100)));
    assert_eq!(cluster.fragments(ledger)[1].0, 3);
    let originals = cluster.bookies[1]
        .entries(ledger)
        .unwrap()
        .clone()
        .split_off(&3);
    assert_eq!(cluster.bookies[spare].entries(ledger), Some(&originals));
    assert_eq!(cluster.read(1, ledger, 0..100), Ok(entries(0..100)));
}

#[test]
fn entries_before_the_last_fragment_are_kept_without_any_bookie_knowing_them_confirmed() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(1, 1, 1), 3);
    let old = cluster.ensemble(ledger)[0];
    cluster.conditions = vec![Condition::Paused; 2];
    cluster.conditions[old] = Condition::Down;
    cluster.send_appends(ledger, 3..4);
    cluster.settle();
    cluster.messages.clear();
    cluster.conditions.fill(Condition::Up);
    assert_eq!(
        cluster.fragments(ledger),
        [(0, vec![old]), (3, vec![1 - old])]
    );
    assert_eq!(cluster.recover(ledger), Ok(end(3)));
    assert!(cluster.stored(1 - old, ledger).is_empty());
}

#[test]
fn a_recovery_that_loses_the_race_adopts_the_winners_end() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 2);
    let client = cluster.add_client();
    let op_id = cluster.send(client, |op_id| LedgerRequest::Recover { op_id, ledger });
    while cluster.step(|message| !matches!(message, Message::Bookie(..))) {}
    cluster.edit_metadata(ledger, |stored| {
        *stored = closed(stored.clone(), 0, 100);
    });
    let result = Ok(end(1));
    assert_eq!(
        cluster.reply(client, op_id),
        LedgerReply::Recovered {
            op_id,
            ledger,
            result
        }
    );
}
