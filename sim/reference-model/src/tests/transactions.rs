//! A commit delivers each send once.

use super::*;

fn sent_in(transaction: usize) -> Content {
    Content {
        transaction: Some(transaction),
        ..PLAIN
    }
}

#[test]
fn only_a_plain_resend_may_be_stored_twice() {
    for is_plain in [true, false] {
        let mut history = History::with_backlog(0);
        let transaction = history.begin(1);
        let first = history.store(if is_plain {
            PLAIN
        } else {
            sent_in(transaction)
        });
        history.next().resend(first.id);
        history.next().locate(first.id, LOG, ((1, 1), 0));
        assert_eq!(history.found() == ["stored twice"], !is_plain);
    }
}

#[test]
fn a_first_send_is_dropped_only_with_its_transaction() {
    for is_aborted in [true, false] {
        let mut history = History::with_backlog(0);
        let transaction = history.begin(1);
        let id = history.next().send(LOG, sent_in(transaction), None);
        if is_aborted {
            history.end(transaction, false);
        }
        history.next().confirm(
            id,
            Receipt {
                place: None,
                epoch: None,
            },
        );
        assert_eq!(history.found() == ["false duplicate"], !is_aborted);
    }
}

#[test]
fn a_policy_may_abort_an_open_transaction_but_not_empty_it() {
    for (discards, commits, expected) in [
        (true, true, &["message lost"][..]),
        (true, false, &[]),
        (false, false, &["wrong transaction outcome"]),
    ] {
        let mut history = History::with_backlog(0);
        let transaction = history.begin(1);
        history.store(sent_in(transaction));
        history
            .next()
            .begin_policy(Scope::site(0), Policy::Eviction(1));
        if discards {
            history.discard(1);
        }
        history.next().ask_to_end(transaction, true);
        history.next().see_outcome(transaction, commits, "the end");
        assert_eq!(history.losses(), expected);
    }
}

#[test]
fn a_subscription_at_the_latest_position_gets_a_later_commit() {
    let mut history = History::with_backlog(0);
    let (earlier, later) = (history.begin(1), history.begin(2));
    history.store(sent_in(earlier));
    let owed = history.store(sent_in(later));
    history.end(earlier, true);
    history.0.subscriptions[0].settings.latest_from = Some(history.next().now());
    history.end(later, true);
    assert_eq!(history.lost_ids(), [owed.id]);
}
