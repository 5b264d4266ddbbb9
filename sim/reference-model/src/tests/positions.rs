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
fn the_last_message_id_is_no_rejected_message_and_no_earlier_chunk() {
    let mut history = History::with_backlog(1);
    history.0.subscriptions[0].settings.has_filter = true;
    history.store(Content {
        passes_filter: false,
        ..PLAIN
    });
    let chunked = history
        .next()
        .send(LOG, Content { chunks: 2, ..PLAIN }, None);
    history.next().locate_chunk(chunked, 0, LOG, (1, 2));
    let (session, asked_at) = (history.attach(), history.next().now());
    for (entry, is_right) in [(0, true), (1, false), (2, false)] {
        history
            .next()
            .see_last_message_id(&session, Some(((1, entry), 0)), asked_at);
        assert_eq!(history.found().is_empty(), is_right, "{entry}");
    }
}

#[test]
fn a_backlog_has_a_chunked_message_once_from_its_last_chunk_on() {
    let mut history = History::with_backlog(0);
    let id = history
        .next()
        .send(LOG, Content { chunks: 3, ..PLAIN }, None);
    let now = history.next().now();
    assert_eq!(history.next().backlog(0, LOG, now), 0..=0);
    history.next().send_last_chunk(id);
    assert_eq!(history.next().backlog(0, LOG, now), 0..=1);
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

#[test]
fn only_a_growth_that_has_not_ended_before_can_copy_a_subscription_to_the_earliest_position() {
    for (partition, ends_before, is_right) in
        [(1, false, true), (1, true, false), (0, false, false)]
    {
        let log = Log {
            partition: Some(partition),
            ..LOG
        };
        let mut history = History(Model::new(Settings::default()));
        history.next().add_subscription(Subscription::default());
        let id = history.next().send(log, PLAIN, None);
        let place = ((1, 0), 0);
        let receipt = Receipt {
            place: Some(place),
            epoch: None,
        };
        history.next().confirm(id, receipt);
        let growth = history.next().begin_growth(0);
        if ends_before {
            history.next().end_growth(0, growth);
        }
        let start = history.next().now();
        history.0.subscriptions[0].settings.latest_from = Some(start);
        let mut session = history.next().attach(0, log, Ipv4Addr::LOCALHOST, start);
        let found = history.deliver(&mut session, Delivery { id, place });
        assert_eq!(
            found.is_empty(),
            is_right,
            "{partition} {ends_before}: {found:?}"
        );
    }
}
