use super::*;

/// A subscription whose broker moves dead letters.
fn with_policy(change: impl FnOnce(&mut Subscription)) -> History {
    let mut history = History::new(SubscriptionKind::Shared);
    let settings = &mut history.0.subscriptions[0].settings;
    settings.has_dead_letters = true;
    change(settings);
    history
}

impl History {
    fn store_and_deliver(&mut self, session: &mut Session, content: Content) -> Delivery {
        let message = self.store(content);
        assert_eq!(self.deliver(session, message), NONE);
        message
    }

    fn move_message(&mut self, message: Delivery) -> Vec<&'static str> {
        self.next().see_dead_letter(0, message.id, 0);
        self.found()
    }

    fn count(&mut self, session: &Session, message: Delivery, count: u32) -> Vec<&'static str> {
        self.next()
            .see_redelivery_count(session, message.id, message.place.0, count);
        self.found()
    }
}

#[test]
fn a_count_of_failures_never_falls() {
    let mut history = with_policy(|_| {});
    let mut session = history.attach();
    let message = history.store_and_deliver(&mut session, PLAIN);
    assert_eq!(history.count(&session, message, 1), NONE);
    let later = history.attach();
    assert_eq!(history.count(&later, message, 1), NONE);
    assert_eq!(history.count(&later, message, 0), ["failures forgotten"]);
}

#[test]
fn each_failure_has_its_backoff() {
    let backoff = Backoff {
        first: Duration::from_millis(100),
        max: Duration::from_millis(150),
    };
    let mut history = with_policy(|settings| settings.backoff = Some(backoff));
    let mut session = history.attach();
    let message = history.store_and_deliver(&mut session, PLAIN);
    history.next().reject(&session, message.place.0);
    let rejected_at = history.0.now();
    for (count, due_ms) in [(1, 100), (2, 250)] {
        let due = rejected_at + Duration::from_millis(due_ms);
        history.0.advance(due - Duration::from_millis(10));
        let found = history.count(&session, message, count);
        assert_eq!(found, ["backoff ended early"]);
        history.0.advance(due);
        assert_eq!(history.count(&session, message, count), NONE);
    }
}

#[test]
fn a_lost_connection_moves_at_most_one_entry() {
    let mut history = with_policy(|settings| settings.counts_lost_connections = true);
    let mut session = history.attach();
    let [first, second] = [PLAIN; 2].map(|it| history.store_and_deliver(&mut session, it));
    assert_eq!(history.move_message(first), ["dead letter without a cause"]);
    history.next().disturb(Disturbance::Fault);
    assert_eq!(history.move_message(first), NONE);
    assert_eq!(history.move_message(second), ["innocent message moved"]);
}

#[test]
fn only_a_dead_letter_of_another_key_may_overtake() {
    for (key, found) in [(0, &["dead letter overtaken"][..]), (1, &[])] {
        let mut history = with_policy(|_| {});
        let mut session = history.attach();
        let first = history.store_and_deliver(&mut session, PLAIN);
        let second = history.store_and_deliver(&mut session, Content { key, ..PLAIN });
        for message in [first, second] {
            history.next().reject(&session, message.place.0);
        }
        assert_eq!(history.move_message(second), NONE);
        assert_eq!(history.move_message(first), found);
    }
}

#[test]
fn a_message_that_a_transaction_holds_fails_with_its_abort_and_not_with_a_nack() {
    for (aborts_first, found) in [(true, &["dead letter overtaken"][..]), (false, &[])] {
        let mut history = with_policy(|_| {});
        let mut session = history.attach();
        let [first, second] = [PLAIN; 2].map(|it| history.store_and_deliver(&mut session, it));
        let transaction = history.begin(1);
        history.acknowledge(&session, first, Some(transaction));
        if aborts_first {
            history.end(transaction, false);
        }
        for message in [first, second] {
            history.next().reject(&session, message.place.0);
        }
        assert_eq!(history.move_message(second), NONE);
        history.end(transaction, false);
        assert_eq!(history.move_message(first), found);
    }
}
