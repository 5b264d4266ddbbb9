//! Each check fails on a short history, and not on its nearest correct one.

mod dead_letters;
mod excuses;
mod pins;
mod positions;
mod transactions;

use super::*;
use std::net::Ipv4Addr;

const LOG: Log = Log {
    site: 0,
    topic: 0,
    partition: None,
};
const PLAIN: Content = Content {
    key: 0,
    bytes: 10,
    chunks: 1,
    passes_filter: true,
    delay: None,
    transaction: None,
    schema: None,
    schema_asked_at: Duration::ZERO,
};

/// A model with one subscription. Each use of it is a millisecond later.
struct History(Model);

impl History {
    fn new(kind: SubscriptionKind) -> History {
        let mut history = History(Model::new(Settings::default()));
        history.next().add_subscription(Subscription {
            site: 0,
            topic: 0,
            name: "s".to_owned(),
            kind,
            ..Subscription::default()
        });
        history.next().see_subscription(0, Duration::ZERO);
        history
    }

    fn next(&mut self) -> &mut Model {
        self.0.advance(self.0.now() + Duration::from_millis(1));
        &mut self.0
    }

    /// Message `n` is stored in entry `n`.
    fn store(&mut self, content: Content) -> Delivery {
        let id = self.next().send(LOG, content, None);
        let place = ((1, id as u64), 0);
        self.next().confirm(
            id,
            Receipt {
                place: Some(place),
                epoch: None,
            },
        );
        Delivery { id, place }
    }

    fn attach(&mut self) -> Session {
        let now = self.next().now();
        self.next().attach(0, LOG, Ipv4Addr::LOCALHOST, now)
    }

    fn deliver(&mut self, session: &mut Session, delivery: Delivery) -> Vec<&'static str> {
        self.next().deliver(session, delivery);
        self.found()
    }

    fn acknowledge(&mut self, session: &Session, delivery: Delivery, transaction: Option<usize>) {
        let sent_at = self
            .next()
            .acknowledge(session, &[delivery], transaction, false);
        self.next().confirm_ack(session, &[delivery.id], sent_at);
    }

    fn change(&mut self, scope: Scope, effect: Effect, answer: Answer) {
        let change = self.next().begin_change(scope, effect);
        self.next().end_change(change, answer);
    }

    fn begin(&mut self, id: u64) -> usize {
        let now = self.next().now();
        self.next()
            .begin_transaction(0, (0, id), now, Duration::from_secs(60))
    }

    fn end(&mut self, transaction: usize, commits: bool) {
        self.next().ask_to_end(transaction, commits);
        self.next().see_outcome(transaction, commits, "the end");
    }

    fn losses(&mut self) -> Vec<&'static str> {
        self.next().check_losses();
        self.found()
    }

    /// The violations that no exception explains.
    fn found(&mut self) -> Vec<&'static str> {
        let findings = self.0.take_findings().into_iter();
        findings
            .filter(|it| it.known.is_none())
            .map(|it| it.check)
            .collect()
    }
}

const NONE: [&str; 0] = [];
const DELETION: Effect = Effect::Deletion { is_forced: true };

#[test]
fn a_message_is_owed_until_it_is_acknowledged() {
    let mut history = History::new(SubscriptionKind::Shared);
    let (message, mut session) = (history.store(PLAIN), history.attach());
    history.deliver(&mut session, message);
    assert_eq!(history.losses(), ["message lost"]);
    history.acknowledge(&session, message, None);
    assert_eq!(history.losses(), NONE);
    assert_eq!(
        history.deliver(&mut session, message),
        ["acknowledged message delivered"]
    );
    history.change(Scope::log(LOG).of(0), Effect::Seek((1, 0)), Answer::Unknown);
    assert_eq!(history.deliver(&mut session, message), NONE);
}

#[test]
fn a_change_excuses_only_what_it_can_have_removed() {
    for (effect, answer, lost) in [
        (Effect::ClearBacklog, Answer::Done, 3),
        (DELETION, Answer::Refused, 3),
        (Effect::Seek((1, 1)), Answer::Done, 2),
        (DELETION, Answer::Unknown, 1),
        (
            Effect::Restore {
                backup: Duration::from_millis(4),
            },
            Answer::Done,
            3,
        ),
    ] {
        let mut history = History::new(SubscriptionKind::Shared);
        history.store(PLAIN);
        history.store(PLAIN);
        history.change(Scope::log(LOG), effect, answer);
        let now = history.next().now();
        history.next().see_subscription(0, now);
        history.store(PLAIN);
        assert_eq!(history.losses().len(), lost, "{effect:?} {answer:?}");
    }
}

#[test]
fn order_holds_for_all_messages_or_for_each_key() {
    for (kind, second_key, is_wrong) in [
        (SubscriptionKind::Failover, 1, true),
        (SubscriptionKind::KeyShared, 0, true),
        (SubscriptionKind::KeyShared, 1, false),
        (SubscriptionKind::Shared, 0, false),
    ] {
        let mut history = History::new(kind);
        let messages = [0, second_key].map(|key| history.store(Content { key, ..PLAIN }));
        let mut sessions = [history.attach(), history.attach()];
        assert_eq!(history.deliver(&mut sessions[0], messages[0]), NONE);
        let found = history.deliver(&mut sessions[1], messages[1]);
        assert_eq!(found == ["message overtaken or lost"], is_wrong, "{kind:?}");
        assert_eq!(history.deliver(&mut sessions[0], messages[1]), NONE);
    }
}

#[test]
fn only_a_resent_message_without_deduplication_is_stored_twice() {
    for (deduplicates, is_resent, is_wrong) in [
        (false, true, false),
        (false, false, true),
        (true, true, true),
    ] {
        let mut history = History::new(SubscriptionKind::Shared);
        history.0.settings.deduplicates = deduplicates;
        let (message, mut session) = (history.store(PLAIN), history.attach());
        is_resent.then(|| history.next().resend(message.id));
        let found = history.deliver(
            &mut session,
            Delivery {
                place: ((2, 0), 0),
                ..message
            },
        );
        assert_eq!(found == ["stored twice"], is_wrong);
    }
}

#[test]
fn filtered_delayed_and_deleted_messages_do_not_come() {
    let mut history = History::new(SubscriptionKind::Shared);
    history.0.subscriptions[0].settings.has_filter = true;
    let filtered = history.store(Content {
        passes_filter: false,
        ..PLAIN
    });
    let delayed = history.store(Content {
        delay: Some(Duration::from_secs(1)),
        ..PLAIN
    });
    let (old, mut session) = (history.store(PLAIN), history.attach());
    assert_eq!(
        history.deliver(&mut session, filtered),
        ["filtered message delivered"]
    );
    assert_eq!(
        history.deliver(&mut session, delayed),
        ["delayed message came early"]
    );
    history.change(Scope::topic(0, 0), DELETION, Answer::Done);
    assert_eq!(history.deliver(&mut session, old), NONE);
    let mut later = history.attach();
    assert_eq!(
        history.deliver(&mut later, old),
        ["deleted message delivered"]
    );
}

#[test]
fn a_transaction_hides_its_messages_and_later_ones_until_it_commits() {
    for commits in [true, false] {
        let mut history = History::new(SubscriptionKind::Shared);
        let (transaction, mut session) = (history.begin(1), history.attach());
        let own = history.store(Content {
            transaction: Some(transaction),
            ..PLAIN
        });
        let later = history.store(PLAIN);
        assert_eq!(
            history.deliver(&mut session, later),
            ["open transaction overtaken"]
        );
        history.end(transaction, commits);
        assert_eq!(history.losses().len(), 1 + usize::from(commits));
        let found = history.deliver(&mut session, own);
        assert_eq!(found == ["uncommitted message delivered"], !commits);
        history.next().see_outcome(transaction, !commits, "the end");
        assert_eq!(history.found(), ["wrong transaction outcome"]);
    }
}

#[test]
fn one_committed_transaction_acknowledges_a_message() {
    let mut history = History::new(SubscriptionKind::Shared);
    let (message, session) = (history.store(PLAIN), history.attach());
    for (id, commits, found) in [
        (1, false, &["message lost"][..]),
        (2, true, &[]),
        (3, true, &["acknowledged in two transactions"]),
    ] {
        let transaction = history.begin(id);
        history.acknowledge(&session, message, Some(transaction));
        history.end(transaction, commits);
        assert_eq!(history.losses(), found);
    }
}

#[test]
fn a_table_has_the_latest_value_of_each_key() {
    let mut history = History::new(SubscriptionKind::Table);
    let [old, new] = [PLAIN; 2].map(|it| history.store(it));
    for (read, is_right) in [
        (&[new][..], true),
        (&[old, new], true),
        (&[old], false),
        (&[], false),
    ] {
        history.next().check_table(0, LOG, read);
        assert_eq!(history.found().is_empty(), is_right, "{read:?}");
    }
    history.store(Content { bytes: 0, ..PLAIN });
    history.next().check_table(0, LOG, &[]);
    assert_eq!(history.found(), NONE);
    history.next().check_table(0, LOG, &[new]);
    assert_eq!(history.found(), ["wrong table"]);
}

#[test]
fn a_receipt_comes_from_a_log_that_the_name_leads_to() {
    let mut history = History::new(SubscriptionKind::Shared);
    history.store(PLAIN);
    history.next().see_partitions(0, 0, &[LOG]);
    assert_eq!(history.found(), NONE);
    history.next().see_partitions(
        0,
        0,
        &[Log {
            partition: Some(0),
            ..LOG
        }],
    );
    assert_eq!(history.found(), ["receipt from a hidden topic"]);
}

#[test]
fn a_terminated_topic_stores_nothing_and_ends_after_its_backlog() {
    let mut history = History::new(SubscriptionKind::Shared);
    let (message, session) = (history.store(PLAIN), history.attach());
    history.change(Scope::log(LOG), Effect::Termination, Answer::Done);
    history.next().see_end(&session);
    assert_eq!(history.found(), ["early end of topic"]);
    history.acknowledge(&session, message, None);
    history.next().see_end(&session);
    assert_eq!(history.found(), NONE);
    history.store(PLAIN);
    assert_eq!(history.found(), ["publish after termination"]);
}

#[test]
fn only_force_deletes_what_a_consumer_uses() {
    for (is_forced, has_left, is_wrong) in [
        (false, false, true),
        (false, true, false),
        (true, false, false),
    ] {
        let mut history = History::new(SubscriptionKind::Shared);
        let session = history.attach();
        has_left.then(|| history.next().detach(&session, true));
        history.change(
            Scope::topic(0, 0),
            Effect::Deletion { is_forced },
            Answer::Done,
        );
        assert_eq!(history.found() == ["deleted while in use"], is_wrong);
    }
}

#[test]
fn exclusive_producers_write_in_the_order_of_their_epochs() {
    let mut history = History::new(SubscriptionKind::Shared);
    for (entry, epoch, found) in [
        (0, 0, &[][..]),
        (1, 1, &[]),
        (2, 0, &["fenced producer stores"]),
    ] {
        let id = history.next().send(LOG, PLAIN, None);
        history.next().confirm(
            id,
            Receipt {
                place: Some(((1, entry), 0)),
                epoch: Some(epoch),
            },
        );
        assert_eq!(history.found(), found);
    }
    [1, 1]
        .into_iter()
        .for_each(|epoch| history.next().grant_epoch(LOG, epoch));
    assert_eq!(history.found(), ["epoch reused"]);
}

#[test]
fn a_seek_makes_messages_owed_again_unless_something_later_covers_them() {
    let history = || {
        let mut history = History::new(SubscriptionKind::Failover);
        history.0.settings.retains_all = true;
        let (messages, session) = ([PLAIN; 2].map(|it| history.store(it)), history.attach());
        history.acknowledge(&session, messages[0], None);
        (history, session, messages[1])
    };
    let seek = |history: &mut History| {
        history.change(Scope::log(LOG).of(0), Effect::Seek((1, 0)), Answer::Done);
    };

    for is_cumulative in [false, true] {
        let (mut history, session, last) = history();
        seek(&mut history);
        history
            .next()
            .acknowledge(&session, &[last], None, is_cumulative);
        assert_eq!(history.losses().is_empty(), is_cumulative);
    }
    for commits_first in [false, true] {
        let (mut history, session, last) = history();
        let transaction = history.begin(1);
        history
            .next()
            .acknowledge(&session, &[last], Some(transaction), true);
        commits_first.then(|| history.end(transaction, true));
        seek(&mut history);
        history.end(transaction, true);
        assert_eq!(history.losses().is_empty(), !commits_first);
    }
    for is_undone in [false, true] {
        let (mut history, session, last) = history();
        let before = history.next().now();
        seek(&mut history);
        history.acknowledge(&session, last, None);
        let backup = if is_undone {
            before
        } else {
            history.next().now()
        };
        history.change(Scope::site(0), Effect::Restore { backup }, Answer::Done);
        assert_eq!(history.losses().is_empty(), is_undone);
    }
}
