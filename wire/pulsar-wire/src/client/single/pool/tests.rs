use super::*;
use crate::client::interface::{ClientEvent, CreateProducer, EncodedEntry};
use crate::frame::Frame;
use crate::proto::command_lookup_topic_response::LookupType;
use crate::proto::*;

/// Brokers `a` (the service URL), `b` and `c`. Only the owner answers a lookup with itself, and `a`
/// redirects through `b`.
struct Cluster {
    pool: Pool,
    now: Now,
    owner: &'static str,
    is_proxied: bool,
    down: Option<&'static str>,
    /// The broker at the other end of each connection, or `proxy`.
    peers: BTreeMap<ConnectionId, String>,
    /// `broker COMMAND`, for all commands but CONNECT.
    log: Vec<String>,
    events: Vec<ClientEvent>,
    /// If set, the PRODUCER commands that wait for a response.
    held: Option<Vec<(ConnectionId, Cmd)>>,
}

impl Cluster {
    fn new(prefer_service: bool, is_proxied: bool) -> Cluster {
        let settings = ClientSettings {
            keepalive_interval: Duration::from_secs(3600),
            open_retry_timeout: Some(Duration::from_secs(30)),
            ..ClientSettings::default()
        };
        Cluster {
            pool: Pool::new(settings, prefer_service),
            now: Now::default(),
            owner: "c",
            is_proxied,
            down: None,
            peers: BTreeMap::new(),
            log: Vec::new(),
            events: Vec::new(),
            held: None,
        }
    }

    fn create(&mut self, producer_id: ProducerId) {
        self.request(ClientRequest::CreateProducer(CreateProducer {
            producer_id,
            ..CreateProducer::default()
        }));
    }

    fn send(&mut self, sequence_id: u64) {
        self.request(ClientRequest::SendEntry {
            producer_id: 1,
            token: sequence_id,
            entry: EncodedEntry {
                sequence_id,
                ..EncodedEntry::default()
            },
        });
    }

    fn request(&mut self, request: ClientRequest) {
        self.pool.request(self.now, request);
        self.exchange();
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.exchange();
            self.now = Now::at_millis(self.now.wall.0 + 1000);
            self.pool.handle_timeout(self.now);
            self.exchange();
        }
    }

    fn receive(&mut self, id: ConnectionId, command: Cmd) {
        let (command, payload) = (BaseCommand::new(command), None);
        let frame = ClientInput::Frame(Frame { command, payload });
        self.pool.handle(self.now, id, frame);
    }

    fn exchange(&mut self) {
        let mut effects = Vec::new();
        while let Some(id) = self.pool.take_effects(self.now, &mut effects) {
            for effect in effects.drain(..) {
                match effect {
                    ClientEffect::Reconnect { .. } => self.connect(id),
                    ClientEffect::SendFrame(it) => self.respond(id, it.command.cmd.unwrap()),
                    ClientEffect::Event(event) => self.events.push(event),
                    ClientEffect::Close { .. } if self.pool.is_retired(id) => {
                        drop(self.peers.remove(&id))
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    fn connect(&mut self, id: ConnectionId) {
        let service = if self.is_proxied { "proxy" } else { "a" };
        let address = self.pool.address(id).unwrap_or(service).to_owned();
        match self.down == Some(&address) {
            true => (self.pool).handle_disconnected(self.now, id, format!("{address} is down")),
            false => self.pool.handle_connected(self.now, id, &address, None),
        }
        self.peers.insert(id, address);
    }

    fn respond(&mut self, id: ConnectionId, command: Cmd) {
        if let (Some(held), Cmd::Producer(_)) = (&mut self.held, &command) {
            return held.push((id, command));
        }
        let peer = self.peers[&id].clone();
        if !matches!(command, Cmd::Connect(_)) {
            let name = command.command_type().as_str_name();
            self.log.push(format!("{peer} {name}"));
        }
        let response = match command {
            Cmd::Connect(connect) => {
                assert!(connect.proxy_to_broker_url.is_none() || peer == "proxy");
                (self.peers).extend(connect.proxy_to_broker_url.map(|broker| (id, broker)));
                Cmd::Connected(CommandConnected::default())
            }
            Cmd::LookupTopic(lookup) => {
                assert_eq!(lookup.authoritative(), peer == "b" || peer == "c");
                let (kind, broker) = match peer.as_str() {
                    "a" if self.owner != "a" => (LookupType::Redirect, "b"),
                    _ => (LookupType::Connect, self.owner),
                };
                Cmd::LookupTopicResponse(CommandLookupTopicResponse {
                    request_id: lookup.request_id,
                    response: Some(kind as i32),
                    broker_service_url: Some(format!("pulsar://{broker}")),
                    authoritative: Some(true),
                    proxy_through_service_url: Some(self.is_proxied),
                    ..Default::default()
                })
            }
            Cmd::Producer(_) if peer == "proxy" => {
                return self.pool.handle_disconnected(self.now, id, String::new());
            }
            Cmd::Producer(producer) => Cmd::ProducerSuccess(CommandProducerSuccess {
                request_id: producer.request_id,
                ..Default::default()
            }),
            Cmd::CloseProducer(close) => Cmd::Success(CommandSuccess {
                request_id: close.request_id,
                schema: None,
            }),
            _ => return,
        };
        self.receive(id, response);
    }

    fn take_log(&mut self) -> String {
        std::mem::take(&mut self.log).join(", ")
    }
}

#[test]
fn producers_follow_redirects_and_share_the_connection_to_their_broker() {
    let mut cluster = Cluster::new(false, false);
    for id in [1, 2] {
        cluster.create(id);
        assert_eq!(cluster.take_log(), "a LOOKUP, b LOOKUP, c PRODUCER");
    }
    cluster.owner = "a";
    cluster.create(3);
    assert_eq!(cluster.take_log(), "a LOOKUP, a PRODUCER");
    assert_eq!(Vec::from_iter(cluster.peers.values()), ["a", "b", "c"]);
}

#[test]
fn a_producer_moves_with_its_topic_and_resends() {
    let mut cluster = Cluster::new(false, false);
    cluster.create(1);
    cluster.send(0);
    cluster.take_log();
    cluster.owner = "b";
    let close = CommandCloseProducer {
        producer_id: Some(1),
        ..Default::default()
    };
    cluster.receive(2, Cmd::CloseProducer(close));
    cluster.wait(1);
    assert_eq!(cluster.take_log(), "a LOOKUP, b LOOKUP, b PRODUCER, b SEND");
    cluster.owner = "a";
    (cluster.pool).handle_disconnected(cluster.now, 1, String::new());
    cluster.exchange();
    assert_eq!(cluster.take_log(), "", "it backs off");
    cluster.wait(1);
    assert_eq!(cluster.take_log(), "a LOOKUP, a PRODUCER, a SEND");
    assert_eq!(cluster.pool.ids(), [0, 2]);
}

#[test]
fn an_unreachable_owner_is_retried_until_the_timeout() {
    let mut cluster = Cluster::new(false, false);
    cluster.down = Some("c");
    cluster.create(1);
    cluster.wait(60);
    let Some(ClientEvent::ProducerFailed { error, .. }) = cluster.events.last() else {
        panic!("{:?}", cluster.events);
    };
    assert_eq!(error.message, "c is down");
    assert!((4..30).contains(&cluster.log.len()), "{:?}", cluster.log);
    assert!(cluster.pool.homes.is_empty());
}

#[test]
fn a_broker_behind_a_proxy_gets_its_own_connection() {
    let mut cluster = Cluster::new(false, true);
    cluster.create(1);
    assert_eq!(cluster.take_log(), "proxy LOOKUP, c PRODUCER");

    let mut cluster = Cluster::new(true, true);
    cluster.create(1);
    let expected = "proxy LOOKUP, proxy PRODUCER, proxy LOOKUP, c PRODUCER";
    assert_eq!(cluster.take_log(), expected);
}

#[test]
fn the_receipt_of_an_abandoned_send_does_not_confirm_a_later_one() {
    let mut cluster = Cluster::new(false, false);
    cluster.create(1);
    (0..2).for_each(|sequence_id| cluster.send(sequence_id));
    cluster.pool.abandon_sends(1);
    cluster.send(0);
    for (sequence_id, confirmed) in [(0, 0), (1, 0), (0, 1)] {
        let receipt = CommandSendReceipt {
            producer_id: Some(1),
            sequence_id: Some(sequence_id),
            ..Default::default()
        };
        cluster.receive(2, Cmd::SendReceipt(receipt));
        cluster.exchange();
        let sent = (cluster.events.iter()).filter(|it| matches!(it, ClientEvent::Sent { .. }));
        assert_eq!(sent.count(), confirmed);
    }
}

#[test]
fn a_call_fails_without_a_connection_or_a_response() {
    let mut cluster = Cluster::new(false, false);
    let call = |cluster: &mut Cluster| {
        (cluster.pool).call(cluster.now, None, 7, |_| Cmd::GetSchema(Default::default()))
    };
    call(&mut cluster).unwrap_err();
    cluster.exchange();
    call(&mut cluster).unwrap();
    cluster.wait(31);
    let late = CommandGetSchemaResponse {
        request_id: Some(1),
        ..Default::default()
    };
    cluster.receive(Pool::SERVICE, Cmd::GetSchemaResponse(late));
    cluster.exchange();
    let [_, ClientEvent::Response { token: 7, result }] = &cluster.events[..] else {
        panic!("{:?}", cluster.events);
    };
    assert!(result.is_err());
}

#[test]
fn an_exclusive_producer_closes_only_after_the_response_to_its_open() {
    let mut cluster = Cluster::new(false, false);
    (cluster.owner, cluster.held) = ("a", Some(Vec::new()));
    cluster.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 1,
        access_mode: ProducerAccessMode::Exclusive,
        ..CreateProducer::default()
    }));
    cluster.request(ClientRequest::CloseProducer(1));
    for (id, command) in cluster.held.take().unwrap() {
        cluster.respond(id, command);
    }
    cluster.exchange();
    assert_eq!(cluster.log, ["a LOOKUP", "a PRODUCER", "a CLOSE_PRODUCER"]);
    assert_eq!(
        cluster.events.last(),
        Some(&ClientEvent::ProducerClosed { producer_id: 1 })
    );
}

#[test]
fn a_migrated_producer_has_its_own_connections_until_it_closes() {
    let mut cluster = Cluster::new(false, true);
    // Apache Pulsar leaves an open unanswered once it has named the new cluster.
    (cluster.owner, cluster.held) = ("a", Some(Vec::new()));
    cluster.create(1);
    let before = cluster.peers.len();
    cluster.held = None;
    cluster.pool.migrate(Handle::Producer(1), 7);
    cluster.wait(1);
    assert!(
        cluster
            .events
            .contains(&ClientEvent::Moved(Handle::Producer(1)))
    );
    assert_eq!(cluster.pool.producer(1).unwrap().stage(), Stage::Open);
    let added = cluster.peers.keys().skip(before);
    let added = added.map(|id| {
        (
            cluster.pool.cluster_of_connection(*id),
            cluster.pool.address(*id),
        )
    });
    assert_eq!(Vec::from_iter(added), [(7, None); 2]);
    cluster.request(ClientRequest::CloseProducer(1));
    assert_eq!((cluster.peers.len(), cluster.pool.cluster()), (before, 0));
}

#[test]
fn failures_in_one_cluster_do_not_delay_the_open_in_the_next() {
    let mut cluster = Cluster::new(false, false);
    (cluster.owner, cluster.held) = ("a", Some(Vec::new()));
    cluster.create(1);
    // Each cluster is left before it answers.
    for id in 1..10 {
        cluster.pool.switch_to(cluster.now, id);
        cluster.wait(1);
        let stage = cluster.pool.producer(1).unwrap().stage();
        assert!(matches!(stage, Stage::Opening(_)), "{id}: {stage:?}");
    }
}
