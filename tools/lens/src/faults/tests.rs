use super::refusal::{REQUESTS, refusal};
use super::topics::{COMMANDS, Topics};
use super::{Action, Faults};
use crate::address_rewrite::host_and_port;
use crate::frames::{Chunk, FrameReader};
use crate::relay::encode_frame;
use crate::{RecordSettings, Recorder};
use bytes::Bytes;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Type;
use hulse_pulsar_wire::proto::{BaseCommand, MessageMetadata, ServerError};
use hulse_transcript::{Endpoint, node, parse_command, print_command};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

const CONNECT: &str = r#"CONNECT client_version="test""#;
const MESSAGE: &str = "MESSAGE consumer_id=1 message_id={ledgerId=1 entryId=2}";

fn command(text: &str) -> BaseCommand {
    parse_command(&node::parse(text).unwrap()).unwrap()
}

fn frame(text: &str) -> Bytes {
    let has_entry = text.starts_with("SEND ") || text.starts_with("MESSAGE ");
    encode_frame(&Frame {
        command: command(text),
        payload: has_entry.then(|| encode_entry(&MessageMetadata::default(), b"payload")),
    })
}

struct Peer(FrameReader<OwnedReadHalf>, OwnedWriteHalf);

impl Peer {
    fn new(socket: TcpStream) -> Peer {
        let (reader, writer) = socket.into_split();
        Peer(FrameReader::new(reader), writer)
    }

    async fn send(&mut self, commands: &[&str]) {
        let frames: Vec<Bytes> = commands.iter().map(|text| frame(text)).collect();
        self.1.write_all(&frames.concat()).await.unwrap();
    }

    async fn next(&mut self) -> Option<Chunk> {
        let next = tokio::time::timeout(Duration::from_secs(60), self.0.next());
        next.await.unwrap().unwrap()
    }

    async fn frame(&mut self) -> Frame {
        match self.next().await {
            Some(Chunk::Frame(frame, _)) => *frame,
            other => panic!("expected a frame, got {other:?}"),
        }
    }

    async fn text(&mut self) -> String {
        print_command(&self.frame().await.command)
    }
}

/// Starts a proxy and returns a client that has sent CONNECT, and the broker's listener.
async fn start(rules: &str) -> (Peer, TcpListener) {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = RecordSettings {
        named: None,
        listen: "127.0.0.1:0".to_owned(),
        to: format!("pulsar://{}", broker.local_addr().unwrap()),
        ..RecordSettings::default()
    };
    let faults = Arc::new(Faults::parse(rules, 1).unwrap());
    let proxy = Recorder::bind(&settings).await.unwrap().with_faults(faults);
    let socket = TcpStream::connect(host_and_port(&proxy.url())).await;
    tokio::spawn(async move { proxy.relay(std::future::pending()).await });
    let mut client = Peer::new(socket.unwrap());
    client.send(&[CONNECT]).await;
    (client, broker)
}

async fn connect(rules: &str) -> (Peer, Peer) {
    let (client, broker) = start(rules).await;
    let mut broker = Peer::new(broker.accept().await.unwrap().0);
    assert_eq!(broker.text().await, CONNECT);
    (client, broker)
}

/// The numbers of the first `count` SENDs that the rules select.
fn selected(rules: &str, seed: u64, count: u32) -> Vec<u32> {
    let faults = Faults::parse(rules, seed).unwrap();
    let is_selected = |_: &u32| faults.select(Endpoint::Client, Type::Send, None).is_some();
    (1..=count).filter(is_selected).collect()
}

#[test]
fn counters_select_frames() {
    assert_eq!(selected("drop SEND", 1, 3), [1, 2, 3]);
    assert_eq!(selected("drop send after=2 times=1 # once", 1, 9), [3]);
    assert_eq!(selected("drop * after=1 every=3 times=2", 1, 20), [4, 7]);
    assert!(selected("drop ACK\ndrop SEND from=broker", 1, 3).is_empty());
}

#[test]
fn probability_follows_the_seed() {
    let run = |seed| selected("drop SEND probability=0.25", seed, 1000);
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
    assert!((200..300).contains(&run(1).len()));
}

#[test]
fn first_due_rule_wins_and_all_rules_count() {
    let faults = Faults::parse("drop SEND times=1\ncorrupt SEND times=1", 1).unwrap();
    let actions = [(); 3].map(|()| faults.select(Endpoint::Client, Type::Send, None));
    assert_eq!(actions, [Some(Action::Drop), Some(Action::Corrupt), None]);
    let usage = faults.usage();
    assert_eq!(
        (usage[1].line, usage[1].matched, usage[1].applied),
        (2, 3, 1)
    );
}

#[test]
fn each_bad_line_is_reported_with_its_cause() {
    let cases = [
        ("cut", "expected an action and a command"),
        ("break SEND", "unknown action \"break\""),
        ("cut SNED", "unknown command \"SNED\""),
        ("cut SEND 5", "expected OPTION=VALUE"),
        (
            "cut SEND time=1s",
            "cut has no option \"time\"; expected bytes,",
        ),
        ("cut SEND every=0", "every must be a whole number above 0"),
        ("cut SEND times=1 times=2", "times is given twice"),
        ("cut SEND probability=NaN", "probability must be above 0"),
        ("cut SEND from=me", "client or broker"),
        ("cut SEND topic=a://b", "topic must be a topic name"),
        ("cut PING topic=t", "topic applies to"),
        ("delay SEND", "delay needs a time"),
        ("delay SEND time=5", "such as 200ms"),
        ("delay SEND time=18446744073709551615s", "to 3600s"),
        ("refuse MESSAGE", "refuse applies to a client's CONNECT"),
        ("refuse *", "refuse applies to"),
        ("refuse SEND error=Nope", "error must be a ServerError"),
    ];
    let text = format!("# rules\r\n{}", cases.map(|case| case.0).join("\r\n"));
    let errors = Faults::parse(&text, 1).unwrap_err();
    assert_eq!(errors.len(), cases.len());
    for ((line, error), (_, expected)) in (2..).zip(errors).zip(cases) {
        assert_eq!(error.line, line);
        assert!(error.reason.contains(expected), "{error}");
    }
    let errors = Faults::parse(&"drop PING\n".repeat(2000), 1).unwrap_err();
    assert_eq!(
        errors[0].to_string(),
        "line 1001: a file can have at most 1000 rules"
    );
}

#[test]
fn command_lists_match_their_functions() {
    let mut topics = Topics::default();
    for opening in [r#"PRODUCER topic="t""#, r#"SUBSCRIBE topic="t""#] {
        topics.observe(&command(opening).cmd.unwrap());
    }
    for kind in (0..128).filter_map(|number| Type::try_from(number).ok()) {
        let name = kind.as_str_name();
        let with_topic = parse_command(&node::parse(&format!(r#"{name} topic="t""#)).unwrap());
        let command = with_topic.unwrap_or_else(|_| command(name)).cmd.unwrap();
        let is_refused = refusal(&command, ServerError::UnknownError, "").is_some();
        assert_eq!(is_refused, REQUESTS.contains(&kind), "{name}");
        let has_topic = topics.observe(&command).is_some();
        assert_eq!(has_topic, COMMANDS.contains(&kind), "{name}");
    }
}

#[tokio::test]
async fn undecoded_frames_pass_in_order_around_rewritten_ones() {
    let (mut client, mut broker) = connect("").await;
    let lookup = r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b:1" response=Connect request_id=1"#;
    broker.send(&[MESSAGE, "PING", lookup, MESSAGE]).await;
    let rewritten = format!("{lookup} proxy_through_service_url=true");
    for expected in [MESSAGE, "PING", &rewritten, MESSAGE] {
        assert_eq!(client.text().await, expected);
    }
}

#[tokio::test]
async fn corrupt_breaks_the_checksum_or_the_command() {
    let (mut client, mut broker) = connect("corrupt MESSAGE every=2\ncorrupt PING").await;
    broker.send(&[MESSAGE, MESSAGE, MESSAGE, "PING"]).await;
    for is_valid in [true, false, true] {
        let entry = client.frame().await.payload.unwrap();
        let checked = EntryHeaders::parse(&entry).unwrap().verify_checksum();
        assert_eq!(checked.is_ok(), is_valid);
    }
    assert!(matches!(client.next().await, Some(Chunk::Bytes(_))));
}

#[tokio::test]
async fn cut_forwards_earlier_frames_and_a_prefix_and_closes_both_sides() {
    let (mut client, mut broker) = connect("cut MESSAGE after=1 bytes=12").await;
    broker.send(&[MESSAGE, MESSAGE]).await;
    assert_eq!(client.text().await, MESSAGE);
    assert_eq!(
        client.next().await,
        Some(Chunk::Bytes(frame(MESSAGE).slice(..12)))
    );
    assert_eq!(client.next().await, None);
    assert_eq!(broker.next().await, None);
}

#[tokio::test]
async fn delay_holds_only_its_frame_and_later_ones() {
    let rules = "delay PING time=30ms\ndelay PONG time=3600s";
    let (mut client, mut broker) = connect(rules).await;
    let started = Instant::now();
    broker.send(&["PING", MESSAGE, "PONG"]).await;
    assert_eq!(client.text().await, "PING");
    assert!(started.elapsed() >= Duration::from_millis(30));
    assert_eq!(client.text().await, MESSAGE);
}

#[tokio::test]
async fn refused_and_dropped_requests_of_a_topic_do_not_reach_the_broker() {
    let rules = "refuse SEND topic=orders error=PersistenceError\ndrop PING";
    let (mut client, mut broker) = connect(rules).await;
    let producers = [
        r#"PRODUCER topic="persistent://public/default/orders-partition-3" producer_id=1 request_id=1"#,
        r#"PRODUCER topic="orders2" producer_id=2 request_id=2"#,
    ];
    let sends = [
        "SEND producer_id=1 sequence_id=7",
        "SEND producer_id=2 sequence_id=8",
    ];
    client
        .send(&[producers[0], producers[1], sends[0], "PING", sends[1]])
        .await;
    let refusal = client.text().await;
    let expected = "SEND_ERROR producer_id=1 sequence_id=7 error=PersistenceError";
    assert!(refusal.starts_with(expected), "{refusal}");
    for expected in [producers[0], producers[1], sends[1]] {
        assert_eq!(broker.text().await, expected);
    }
}

#[tokio::test]
async fn refused_connect_is_answered_and_closed() {
    let (mut client, _broker) = start("refuse CONNECT error=AuthenticationError").await;
    let refusal = client.text().await;
    assert!(
        refusal.starts_with("ERROR request_id=-1 error=AuthenticationError"),
        "{refusal}"
    );
    assert_eq!(client.next().await, None);
}
