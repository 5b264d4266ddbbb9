//! One check for each rule of the interface, without injected errors.

use super::client::Client;
use super::{entries, length};
use crate::interface::{LedgerError, LedgerReply, LedgerRequest};

type Check = (&'static str, fn(&mut Client));

pub(super) const CHECKS: &[Check] = &[
    (
        "ids are unique and increasing",
        ids_are_unique_and_increasing,
    ),
    ("entries read back", entries_read_back),
    (
        "a read respects its byte limit",
        a_read_respects_its_byte_limit,
    ),
    (
        "an out-of-order entry is rejected",
        an_out_of_order_entry_is_rejected,
    ),
    ("ledgers do not mix", ledgers_do_not_mix),
    (
        "an empty ledger can be sealed",
        an_empty_ledger_can_be_sealed,
    ),
    (
        "a sealed ledger rejects writes",
        a_sealed_ledger_rejects_writes,
    ),
    (
        "a seal must name the last entry",
        a_seal_must_name_the_last_entry,
    ),
    ("a recovery fences the writer", a_recovery_fences_the_writer),
    (
        "a recovery includes confirmed appends",
        a_recovery_includes_confirmed_appends,
    ),
    ("recoveries agree", recoveries_agree),
    (
        "unknown ledgers are reported missing",
        unknown_ledgers_are_reported_missing,
    ),
    ("a deleted ledger is gone", a_deleted_ledger_is_gone),
    (
        "a restart keeps what was confirmed",
        a_restart_keeps_what_was_confirmed,
    ),
    (
        "a restart keeps deleted ledgers deleted",
        a_restart_keeps_deleted_ledgers_deleted,
    ),
];

fn ids_are_unique_and_increasing(client: &mut Client) {
    let mut last = -1;
    for round in 0..3 {
        for _ in 0..5 {
            let ledger = client.create();
            assert!(ledger > last, "id {ledger} after {last}");
            last = ledger;
        }
        if round == 1 {
            client.delete(last).unwrap();
        }
        client.restart();
    }
    let op_ids: Vec<_> = (0..20)
        .map(|_| {
            client.send(|op_id| LedgerRequest::Create {
                op_id,
                quorum: None,
                custom: Vec::new(),
            })
        })
        .collect();
    let mut seen = std::collections::BTreeSet::new();
    for op_id in op_ids {
        match client.wait(op_id) {
            LedgerReply::Created {
                result: Ok(ledger), ..
            } => assert!(ledger > last && seen.insert(ledger)),
            other => panic!("{other:?}"),
        }
    }
}

fn entries_read_back(client: &mut Client) {
    let ledger = client.filled(50);
    assert_eq!(
        client.read(ledger, 0, 49, usize::MAX),
        Ok(entries(ledger, 0..50))
    );
    assert_eq!(
        client.read(ledger, 7, 7, usize::MAX),
        Ok(entries(ledger, 7..8))
    );
    let to_the_end = client.read(ledger, 48, 1000, usize::MAX);
    assert_eq!(
        to_the_end,
        Ok(entries(ledger, 48..50)),
        "a read past the end returns the existing entries"
    );
    assert_eq!(
        client.read(ledger, 50, 60, usize::MAX),
        Err(LedgerError::NoSuchEntry(ledger, 50))
    );
    assert!(matches!(
        client.read(ledger, 5, 4, usize::MAX),
        Err(LedgerError::NotAllowed(..))
    ));
    assert!(matches!(
        client.read(ledger, -1, 4, usize::MAX),
        Err(LedgerError::NotAllowed(..))
    ));
}

fn a_read_respects_its_byte_limit(client: &mut Client) {
    let ledger = client.filled(20);
    assert_eq!(
        client.read(ledger, 0, 19, 0),
        Ok(entries(ledger, 0..1)),
        "at least one"
    );
    let three = length(ledger, 2) as usize;
    assert_eq!(client.read(ledger, 0, 19, three), Ok(entries(ledger, 0..3)));
    assert_eq!(
        client.read(ledger, 0, 19, three - 1),
        Ok(entries(ledger, 0..2))
    );
}

fn an_out_of_order_entry_is_rejected(client: &mut Client) {
    let ledger = client.filled(3);
    for wrong in [2, 4, -1] {
        let rejected = client.append(ledger, wrong);
        assert!(
            matches!(rejected, Err(LedgerError::NotAllowed(..))),
            "{wrong}: {rejected:?}"
        );
    }
    assert_eq!(client.append(ledger, 3), Ok(()));
    assert_eq!(
        client.read(ledger, 0, 9, usize::MAX),
        Ok(entries(ledger, 0..4))
    );
}

fn ledgers_do_not_mix(client: &mut Client) {
    let ledgers: Vec<i64> = (0..4).map(|_| client.create()).collect();
    for entry in 0..25 {
        for ledger in &ledgers {
            client.send_append(*ledger, entry);
        }
    }
    for ledger in ledgers {
        let expected: Vec<_> = (0..25).map(|entry| (entry, Ok(()))).collect();
        assert_eq!(
            client.wait_appended(ledger, 25),
            expected,
            "replies arrive in entry order"
        );
        assert_eq!(
            client.read(ledger, 0, 24, usize::MAX),
            Ok(entries(ledger, 0..25))
        );
    }
}

fn an_empty_ledger_can_be_sealed(client: &mut Client) {
    let ledger = client.create();
    assert_eq!(
        client.read(ledger, 0, 0, 10),
        Err(LedgerError::NoSuchEntry(ledger, 0))
    );
    assert_eq!(client.recover(ledger), Ok((-1, 0)));
    let other = client.create();
    assert_eq!(client.seal(other, -1), Ok(()));
    assert_eq!(client.recover(other), Ok((-1, 0)));
}

fn a_sealed_ledger_rejects_writes(client: &mut Client) {
    let ledger = client.filled(4);
    assert_eq!(client.seal(ledger, 3), Ok(()));
    assert!(matches!(
        client.append(ledger, 4),
        Err(LedgerError::NotAllowed(..))
    ));
    assert!(matches!(
        client.seal(ledger, 3),
        Err(LedgerError::NotAllowed(..))
    ));
    assert_eq!(client.recover(ledger), Ok((3, length(ledger, 3))));
    assert_eq!(
        client.read(ledger, 0, 9, usize::MAX),
        Ok(entries(ledger, 0..4))
    );
}

fn a_seal_must_name_the_last_entry(client: &mut Client) {
    let ledger = client.filled(4);
    for wrong in [2, 4] {
        assert!(matches!(
            client.seal(ledger, wrong),
            Err(LedgerError::NotAllowed(..))
        ));
    }
    assert_eq!(
        client.append(ledger, 4),
        Ok(()),
        "a rejected seal changes nothing"
    );
    assert_eq!(client.seal(ledger, 4), Ok(()));
}

fn a_recovery_fences_the_writer(client: &mut Client) {
    let ledger = client.filled(4);
    assert_eq!(client.recover(ledger), Ok((3, length(ledger, 3))));
    assert_eq!(client.append(ledger, 4), Err(LedgerError::Fenced(ledger)));
    assert_eq!(client.seal(ledger, 3), Err(LedgerError::Fenced(ledger)));
    assert_eq!(
        client.read(ledger, 0, 9, usize::MAX),
        Ok(entries(ledger, 0..4))
    );
}

fn a_recovery_includes_confirmed_appends(client: &mut Client) {
    let ledger = client.create();
    client.send_appends(ledger, 0..10);
    let (last, sum) = client.recover(ledger).unwrap();
    let replies = client.wait_appended(ledger, 10);
    let confirmed = replies
        .iter()
        .filter(|(_, result)| result.is_ok())
        .map(|(entry, _)| *entry);
    assert!(
        confirmed.max().unwrap_or(-1) <= last,
        "{replies:?}, recovered to {last}"
    );
    assert_eq!(sum, length(ledger, last));
}

fn recoveries_agree(client: &mut Client) {
    let ledger = client.filled(6);
    let op_ids: Vec<_> = (0..3)
        .map(|_| client.send(|op_id| LedgerRequest::Recover { op_id, ledger }))
        .collect();
    for op_id in op_ids {
        match client.wait(op_id) {
            LedgerReply::Recovered { result, .. } => assert_eq!(result, Ok((5, length(ledger, 5)))),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(client.recover(ledger), Ok((5, length(ledger, 5))));
}

fn unknown_ledgers_are_reported_missing(client: &mut Client) {
    let ledger = client.create() + 5000;
    assert_eq!(
        client.recover(ledger),
        Err(LedgerError::NoSuchLedger(ledger))
    );
    assert_eq!(
        client.read(ledger, 0, 0, 10),
        Err(LedgerError::NoSuchLedger(ledger))
    );
    assert!(matches!(
        client.append(ledger, 0),
        Err(LedgerError::NotAllowed(..))
    ));
    assert_eq!(client.delete(ledger), Ok(()));
}

fn a_deleted_ledger_is_gone(client: &mut Client) {
    let ledger = client.filled(4);
    let neighbour = client.filled(4);
    assert_eq!(client.delete(ledger), Ok(()));
    assert_eq!(
        client.read(ledger, 0, 3, 100),
        Err(LedgerError::NoSuchLedger(ledger))
    );
    assert_eq!(
        client.recover(ledger),
        Err(LedgerError::NoSuchLedger(ledger))
    );
    assert!(client.append(ledger, 4).is_err());
    assert_eq!(client.delete(ledger), Ok(()), "delete is idempotent");
    assert_eq!(
        client.read(neighbour, 0, 9, usize::MAX),
        Ok(entries(neighbour, 0..4))
    );
}

fn a_restart_keeps_what_was_confirmed(client: &mut Client) {
    let open = client.filled(10);
    let sealed = client.filled(5);
    client.seal(sealed, 4).unwrap();
    client.restart();
    assert_eq!(
        client.read(open, 0, 99, usize::MAX),
        Ok(entries(open, 0..10))
    );
    assert!(client.append(open, 10).is_err(), "its writer is gone");
    assert_eq!(client.recover(open), Ok((9, length(open, 9))));
    assert_eq!(client.recover(sealed), Ok((4, length(sealed, 4))));
    client.restart();
    assert_eq!(client.recover(open), Ok((9, length(open, 9))));
    assert_eq!(
        client.read(sealed, 0, 99, usize::MAX),
        Ok(entries(sealed, 0..5))
    );
}

fn a_restart_keeps_deleted_ledgers_deleted(client: &mut Client) {
    let kept = client.filled(4);
    let gone = client.filled(4);
    client.delete(gone).unwrap();
    client.restart();
    // The entries may stay readable until the store notices the deletion, which it must do on its
    // own. Reads alone would not wait for its other threads.
    let is_gone = (0..1000).any(|_| {
        client.step();
        client.read(gone, 0, 3, 100) == Err(LedgerError::NoSuchLedger(gone))
    });
    assert!(is_gone, "deleted ledger {gone} reappeared");
    assert_eq!(client.recover(gone), Err(LedgerError::NoSuchLedger(gone)));
    assert_eq!(client.read(kept, 0, 9, usize::MAX), Ok(entries(kept, 0..4)));
}
