//! A restore excuses the messages that it has hit, and not their neighbours.

use super::*;
use crate::{Answer, Content, Effect, Receipt, Settings, Subscription, Topology};

const SERVICE: Log = Log {
    site: 0,
    topic: 0,
    partition: None,
};
const EDGE: Log = Log { site: 1, ..SERVICE };

/// A service with one subscription and an edge broker. Each use of the model is a millisecond later.
struct History(Model);

impl History {
    fn new(deduplicates: bool) -> History {
        let topology = Topology {
            regions: 1,
            has_edge: true,
        };
        let mut history = History(Model::new(Settings {
            topology,
            deduplicates,
            ..Settings::default()
        }));
        history.next().add_subscription(Subscription {
            site: 0,
            topic: 0,
            name: "s".to_owned(),
            kind: SubscriptionKind::Shared,
            ..Subscription::default()
        });
        history.next().see_subscription(0, Duration::ZERO);
        history
    }

    fn next(&mut self) -> &mut Model {
        self.0.advance(self.0.now() + Duration::from_millis(1));
        &mut self.0
    }

    /// Stores a message as the first entry of a ledger.
    fn store(&mut self, log: Log, ledger: u64) -> MessageId {
        let content = Content {
            chunks: 1,
            ..Content::default()
        };
        let id = self.next().send(log, content, None);
        let receipt = Receipt {
            place: Some(((ledger, 0), 0)),
            epoch: None,
        };
        self.next().confirm(id, receipt);
        id
    }

    fn roll_back(&mut self, site: usize, backup: Duration, losses: RestoreLosses) -> usize {
        let change = self
            .next()
            .begin_change(Scope::site(site), Effect::Restore { backup });
        self.next().see_restore_losses(change, losses);
        change
    }

    fn accept(&mut self, change: usize) {
        self.next().end_change(change, Answer::Done);
    }

    /// What is found if nothing is delivered.
    fn losses(&mut self) -> Vec<(MessageId, Option<Known>)> {
        self.next().check_losses();
        let findings = self.0.take_findings().into_iter();
        Vec::from_iter(findings.map(|finding| (finding.message.unwrap(), finding.known)))
    }
}

#[test]
fn a_lost_ledger_excuses_only_its_own_messages() {
    let mut history = History::new(false);
    let backup = history.next().now();
    let [before, inside, after] = [1, 2, 3].map(|ledger| history.store(SERVICE, ledger));
    let lost = LostLedger {
        id: 2,
        contents: LedgerContents::Messages(SERVICE),
        cause: LossCause::Reported,
    };
    let change = history.roll_back(
        0,
        backup,
        RestoreLosses {
            ledgers: vec![lost],
            ..RestoreLosses::default()
        },
    );
    history.accept(change);
    assert_eq!(
        history.losses(),
        [
            (before, None),
            (inside, Some(lost.cause.known())),
            (after, None)
        ]
    );
}

#[test]
fn a_newer_partition_keeps_its_messages() {
    let mut history = History::new(false);
    let new = Log {
        partition: Some(1),
        ..SERVICE
    };
    let backup = history.next().now();
    let newer = history.store(new, 2);
    let change = history.roll_back(0, backup, RestoreLosses::default());
    history.accept(change);
    assert_eq!(history.losses(), [(newer, None)]);
}

#[test]
fn running_brokers_risk_only_what_they_store_until_the_acceptance() {
    for is_live in [false, true] {
        let mut history = History::new(false);
        let backup = history.next().now();
        let before = history.store(SERVICE, 1);
        let change = history.roll_back(
            0,
            backup,
            RestoreLosses {
                is_live,
                next_ledger: Some(10),
                ..RestoreLosses::default()
            },
        );
        let [during, after] = [2, 10].map(|ledger| history.store(SERVICE, ledger));
        history.accept(change);
        let known = is_live.then_some(DURING_RESTORE);
        assert_eq!(
            history.losses(),
            [(before, None), (during, known), (after, None)]
        );
    }
}

#[test]
fn nothing_excuses_a_loss_at_the_reused_positions_of_an_edge_broker() {
    for deduplicates in [false, true] {
        let mut history = History::new(deduplicates);
        let in_backup = history.store(EDGE, 1);
        let backup = history.next().now();
        history.store(EDGE, 2);
        let change = history.roll_back(
            1,
            backup,
            RestoreLosses {
                reused_ledgers: Some(2..3),
                ..RestoreLosses::default()
            },
        );
        history.accept(change);
        let [reused, beyond] = [2, 3].map(|ledger| history.store(EDGE, ledger));

        assert_eq!(
            history.losses(),
            [(in_backup, None), (reused, None), (beyond, None)]
        );
    }
}
