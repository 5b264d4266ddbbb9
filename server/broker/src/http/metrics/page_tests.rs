use super::lines::{Kind, Lines};
use super::text::MetricsText;
use super::topics::Seen;
use axum::body::HttpBody;
use hulse_model::{Now, Position, TopicName, WallTime};
use hulse_shard::TopicFigures;
use hulse_topic::{FilterTotals, Lag, SubscriptionStats, TopicStats};
use std::collections::BTreeSet;

const END: &str = "# TYPE turns histogram\n";

/// All of it; its length is as promised.
fn text(page: MetricsText) -> String {
    let promised = HttpBody::size_hint(&page).exact();
    let all: Vec<u8> = page.flatten().collect();
    assert_eq!(promised, Some(all.len() as u64));
    String::from_utf8(all).unwrap()
}

#[test]
fn samples_of_a_name_stand_together_and_labels_are_escaped() {
    let mut lines = Lines::new("standalone");
    let topic = TopicName::parse("a\"b\\c").unwrap();
    lines.about_topic(&topic, true);
    lines.add("pulsar_b", Kind::Counter, 1_u64);
    lines.about_subscription("d\ne");
    lines.add_part("pulsar_b", Some(("state", "old")), Kind::Counter, 0.25);
    lines.about_shard(7);
    lines.add("pulsar_c", Kind::Gauge, 0_u64);
    lines.about_broker();
    lines.add("pulsar_a", Kind::Gauge, 2.5);
    lines.add("pulsar_b", Kind::Counter, 3.0);
    let about = "namespace=\"public/default\",topic=\"persistent://public/default/a\\\"b\\\\c\"";
    let wanted = format!(
        "# TYPE pulsar_a gauge\n\
         pulsar_a{{cluster=\"standalone\"}} 2.5\n\
         # TYPE pulsar_b counter\n\
         pulsar_b{{cluster=\"standalone\",{about}}} 1\n\
         pulsar_b{{cluster=\"standalone\"}} 3\n\
         pulsar_b{{cluster=\"standalone\",{about},subscription=\"d\\ne\",state=\"old\"}} 0.25\n\
         # TYPE pulsar_c gauge\n\
         pulsar_c{{cluster=\"standalone\",shard=\"7\"}} 0\n{END}"
    );
    assert_eq!(text(lines.finish(END.to_owned())), wanted);
}

/// A topic with one message that nobody has consumed.
fn with_a_backlog(number: usize, is_awake: bool) -> TopicFigures {
    let topic = TopicName::parse(&format!("orders-of-customer-{number}")).unwrap();
    let lag = Lag {
        deliverable: 1,
        oldest: Some((Position::EARLIEST, Some(number as u64))),
        ..Lag::default()
    };
    let subscription = SubscriptionStats {
        name: "accounting".to_owned(),
        is_durable: true,
        kind: None,
        mark: Position::EARLIEST,
        durable_mark: Position::EARLIEST,
        expired: (0, WallTime(0)),
        backlog_entries: 1,
        lag,
        acked_ahead_entries: 0,
        unacked_messages: 0,
        blocked_on_unacked: false,
        replay_entries: 0,
        retried_entries: 0,
        dead_letters: 0,
        delayed_entries: 0,
        delayed_index_bytes: 0,
        messages_out: 0,
        bytes_out: 0,
        granted_at: WallTime(0),
        marked_at: WallTime(0),
        messages_dropped: 0,
        acks_ignored: 0,
        acked_by_broker: 0,
        filtered: FilterTotals::default(),
        damaged_entries_met: 0,
        cursor_saves: 1,
        cursor_save_failures: 0,
        active: None,
        keys: None,
        consumers: Vec::new(),
    };
    let stats = TopicStats {
        messages_in: 1,
        bytes_in: 1200,
        subscriptions: vec![subscription],
        ..TopicStats::default()
    };
    TopicFigures {
        topic,
        is_awake,
        stats,
    }
}

fn page_of(all: impl Iterator<Item = TopicFigures>, seen: &mut Seen, now: Now) -> MetricsText {
    let mut lines = Lines::new("standalone");
    let mut looks = seen.look(now.moment);
    for figures in all {
        looks.write(&figures, now.wall, &mut lines);
    }
    looks.end();
    lines.finish(END.to_owned())
}

#[test]
fn each_name_has_one_place_on_the_page_and_every_line_is_a_sample() {
    let all = (100..400).map(|number| with_a_backlog(number, number % 3 == 0));
    let page = text(page_of(all, &mut Seen::default(), Now::at_millis(5000)));
    let (mut names, mut current, mut samples) = (BTreeSet::new(), "", 0);
    for line in page.lines() {
        if let Some(line) = line.strip_prefix("# TYPE ") {
            current = line.split_once(' ').unwrap().0;
            assert!(names.insert(current), "{current} twice");
            continue;
        }
        let (name, rest) = line.split_once('{').unwrap();
        assert_eq!(name, current);
        let (labels, value) = rest.rsplit_once("} ").unwrap();
        assert!(labels.starts_with("cluster=\"standalone\",namespace=\"public/default\",topic="));
        value.parse::<f64>().unwrap();
        samples += 1;
    }
    assert!(samples > 300 * 10, "{samples}");
    let backlog = "pulsar_msg_backlog{cluster=\"standalone\",namespace=\"public/default\",\
                   topic=\"persistent://public/default/orders-of-customer-398\"} 1\n";
    assert!(page.contains(backlog), "{page}");
}

/// The promise for a hundred thousand topics leaves some twenty megabytes for those who look at them: two at a time.
#[test]
fn a_page_about_many_sleepers_takes_little_memory_while_it_is_made_and_read() {
    const TOPICS: usize = 20_000;
    // Names are shared with the desk.
    let names: Vec<TopicFigures> = (0..TOPICS)
        .map(|number| with_a_backlog(100_000 + number, false))
        .collect();
    let mut seen = Seen::default();
    let mut length = 0;
    for look in 1..=2 {
        let now = Now::at_millis(look * 60_000);
        let used = allocation_counter::measure(|| {
            let page = page_of(names.iter().cloned(), &mut seen, now);
            length = page.map(|piece| piece.len()).sum();
        });
        let each = used.bytes_max as usize / TOPICS;
        assert!(each < 125, "look {look}: {each} bytes for each topic");
        let kept = used.bytes_current.max(0) as usize / TOPICS;
        assert!(
            kept < 20,
            "look {look}: {kept} bytes for each topic are kept"
        );
    }
    assert!(length / TOPICS > 1000, "{length}");
}
