//! The latest position, the last message id and a seek by time.

use super::*;

#[test]
fn a_subscription_at_the_latest_position_gets_exactly_the_later_messages() {
    let mut history = History::with_backlog(0);
    let earlier = history.store(PLAIN);
    history.0.subscriptions[0].settings.latest_from = Some(history.next().now());
    let (later, mut session) = (history.store(PLAIN), history.attach());
    assert_eq!(history.lost_ids(), [later.id]);
    assert_eq!(history.deliver(&mut session, later), NONE);
    assert_eq!(
        history.deliver(&mut session, earlier),
        ["delivered before the start"]
    );
}

#[test]
fn the_last_message_id_covers_what_was_confirmed_before_the_request() {
    let mut history = History::with_backlog(2);
    let (session, asked_at) = (history.attach(), history.next().now());
    history.store(PLAIN);
    for (entry, is_right) in [
        (None, false),
        (Some(0), false),
        (Some(1), true),
        (Some(2), true),
    ] {
        let last = entry.map(|entry| ((1, entry), 0));
        history.next().see_last_message_id(&session, last, asked_at);
        assert_eq!(history.found().is_empty(), is_right, "{last:?}");
    }
}

#[test]
fn a_seek_by_time_repeats_the_later_messages_and_no_earlier_one() {
    let mut history = History::with_backlog(0);
    history.0.settings.retains_all = true;
    let (earlier, mut session) = (history.store(PLAIN), history.attach());
    history.wait(Duration::from_secs(2));
    let later = history.store(PLAIN);
    for message in [earlier, later] {
        history.acknowledge(&session, message, None);
    }
    history.change(
        Scope::log(LOG).of(0),
        Effect::SeekTime(Duration::from_secs(1)),
        Answer::Done,
    );
    assert_eq!(history.lost_ids(), [later.id]);
    assert_eq!(
        history.deliver(&mut session, earlier),
        ["acknowledged message delivered"]
    );
}
