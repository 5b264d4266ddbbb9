//! An excuse needs an event, and covers only that event's messages.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

impl History {
    pub(super) fn with_backlog(count: usize) -> History {
        let mut history = History::new(SubscriptionKind::Shared);
        for _ in 0..count {
            history.store(PLAIN);
        }
        history
    }

    pub(super) fn wait(&mut self, duration: Duration) {
        self.0.advance(self.0.now() + duration);
    }

    /// The broker discards the first `count` entries.
    pub(super) fn discard(&mut self, count: u64) {
        let at = self.next().now();
        self.0.see_discard(Discard {
            log: LOG,
            cursor: Cursor::Subscription(0),
            entries: (1, 0)..(1, count),
            at,
        });
    }

    pub(super) fn lost_ids(&mut self) -> Vec<MessageId> {
        self.next().check_losses();
        let findings = self.0.take_findings().into_iter();
        findings.filter_map(|finding| finding.message).collect()
    }
}

#[test]
fn a_policy_without_a_discard_excuses_nothing() {
    for policy in [Policy::Ttl(SECOND), Policy::Eviction(1)] {
        let mut history = History::with_backlog(2);
        history.next().begin_policy(Scope::site(0), policy);
        history.wait(2 * SECOND);
        assert_eq!(history.lost_ids(), [0, 1]);
        history.discard(1);
        assert_eq!(history.lost_ids(), [1]);
    }
}

#[test]
fn a_discard_after_its_policy_has_ended_excuses_nothing() {
    let mut history = History::with_backlog(1);
    let policy = history
        .next()
        .begin_policy(Scope::site(0), Policy::Ttl(SECOND));
    history.wait(2 * SECOND);
    history.next().end_policy(policy);
    history.discard(1);
    assert_eq!(history.lost_ids(), [0]);
}

#[test]
fn an_expiry_excuses_only_what_was_old_at_its_time() {
    let mut history = History::with_backlog(1);
    history
        .next()
        .begin_policy(Scope::site(0), Policy::Ttl(SECOND));
    history.wait(SECOND);
    history.store(PLAIN);
    history.discard(2);
    history.wait(10 * SECOND);
    assert_eq!(history.lost_ids(), [1]);
    assert_eq!(
        history.0.excuses(),
        ["the expiry at 1.008s excuses [0] for s"]
    );
}

#[test]
fn an_eviction_far_below_the_quota_excuses_nothing() {
    let mut history = History::with_backlog(2);
    history
        .next()
        .begin_policy(Scope::site(0), Policy::Eviction(10_000));
    history.discard(1);
    assert_eq!(history.lost_ids(), [0, 1]);
}

#[test]
fn a_skip_excuses_no_more_entries_than_it_asks_for() {
    for (discarded, lost) in [(1, &[1, 2][..]), (2, &[0, 1, 2])] {
        let mut history = History::with_backlog(3);
        let skip = history
            .next()
            .begin_change(Scope::log(LOG).of(0), Effect::Skip(1));
        history.discard(discarded);
        history.next().end_change(skip, Answer::Done);
        assert_eq!(history.lost_ids(), lost);
    }
}

#[test]
fn a_cleared_backlog_excuses_no_chunked_message_that_ends_later() {
    for (effect, lost) in [(Effect::ClearBacklog, &[1][..]), (Effect::Skip(1), &[])] {
        let mut history = History::with_backlog(0);
        for _ in 0..2 {
            history.store(Content { chunks: 2, ..PLAIN });
        }
        let change = history.next().begin_change(Scope::log(LOG).of(0), effect);
        history.discard(1);
        history.next().end_change(change, Answer::Done);
        assert_eq!(history.lost_ids(), lost);
    }
}

#[test]
fn a_cursor_shows_a_loss_before_a_deletion_excuses_it() {
    let mut history = History::with_backlog(1);
    let now = history.next().now();
    history.next().see_cursor(0, LOG, (0, 0)..(1, 0), now);
    assert_eq!(history.found(), NONE);
    history.next().see_cursor(0, LOG, (0, 0)..(1, 1), now);
    history.change(Scope::topic(0, 0), DELETION, Answer::Done);
    assert_eq!(history.losses(), ["message lost"]);
}

#[test]
fn a_message_is_held_to_the_promise_only_if_it_was_judged_before_its_excuse() {
    let mut history = History::with_backlog(0);
    let session = history.attach();
    for _ in 0..3 {
        let message = history.store(PLAIN);
        history.acknowledge(&session, message, None);
    }
    assert_eq!(history.0.tally().held, 3);
    let now = history.next().now();
    history.next().see_cursor(0, LOG, (0, 0)..(1, 1), now);
    history.change(Scope::topic(0, 0), DELETION, Answer::Done);
    let expected = Tally {
        confirmed: 3,
        held: 1,
        excused: [("deletion", 2)].into(),
    };
    assert_eq!(history.0.tally(), expected);
}
