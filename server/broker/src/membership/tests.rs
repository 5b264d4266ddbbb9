//! Brokers in one process on shared in-memory stores.

use super::ClusterHandle;
use super::probe::Prober;
use super::test_stores::SharedStores;
use crate::{
    AdvertisedListener, Broker, BrokerSettings, NewCluster, ShutdownOutcome, initialize_cluster,
};
use bytes::BytesMut;
use hulse_metadata_store::Expect;
use hulse_model::{Bundle, NamespaceName, TopicName};
use hulse_ownership::{Assign, BrokerAddress, Route, Target};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use hulse_pulsar_wire::proto::*;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const TOPIC: &str = "persistent://public/default/a";

struct Member {
    broker: Broker,
    cluster: ClusterHandle,
    /// Keeps the HTTP port open for the probes of other brokers.
    _web: Vec<crate::handle::Port>,
}

struct Client {
    socket: TcpStream,
    inbound: BytesMut,
}

fn settings() -> BrokerSettings {
    BrokerSettings {
        // A broker that used the disk would fail to start.
        data_directory: "/dev/null/data".into(),
        bind_address: "127.0.0.1".to_owned(),
        advertised_address: "127.0.0.1".to_owned(),
        binary_port: 0,
        web_port: 0,
        cluster: "c".to_owned(),
        shards: 2,
        ..BrokerSettings::default()
    }
}

async fn initialized() -> SharedStores {
    let stores = SharedStores::default();
    let cluster = NewCluster {
        name: "c".to_owned(),
        data: serde_json::json!({}),
        bundles: Some(1),
        coordinators: None,
        bookkeeper_instance: None,
    };
    (initialize_cluster(stores.open().metadata, &cluster).await).unwrap();
    stores
}

impl Member {
    async fn start(stores: &SharedStores) -> Member {
        Member::start_with(stores, settings()).await
    }

    async fn start_with(stores: &SharedStores, settings: BrokerSettings) -> Member {
        let mut started = None;
        let keep = |handle: crate::handle::BrokerHandle, web| {
            started = Some((handle.context.cluster.clone().unwrap(), web));
            async {}
        };
        let broker = Broker::start_in_cluster(settings, stores.open(), keep);
        let broker = broker.await.unwrap();
        let (cluster, _web) = started.unwrap();
        Member {
            broker,
            cluster,
            _web,
        }
    }

    fn url(&self) -> String {
        format!("pulsar://{}", self.broker.binary_address())
    }

    async fn acquire(&self) -> Bundle {
        let target = Target::Topic(TopicName::parse(TOPIC).unwrap());
        let route = self.cluster.lookup(target, Assign::Authoritative).await;
        assert_eq!(route, Ok(Route::Local));
        self.cluster.owned_bundles().remove(0)
    }

    async fn connect(&self) -> Client {
        let socket = TcpStream::connect(self.broker.binary_address()).await;
        let mut client = Client {
            socket: socket.unwrap(),
            inbound: BytesMut::new(),
        };
        let connect = Cmd::Connect(CommandConnect {
            client_version: Some("test".to_owned()),
            protocol_version: Some(21),
            auth_method_name: Some("basic".to_owned()),
            auth_data: Some("bob:secret".into()),
            ..Default::default()
        });
        assert!(matches!(client.ask(connect).await, Cmd::Connected(_)));
        client
    }
}

impl Client {
    async fn receive(&mut self) -> Cmd {
        loop {
            if let Some(frame) = decode_frame(&mut self.inbound, 1 << 20).unwrap() {
                return frame.command.cmd.unwrap();
            }
            assert_ne!(self.socket.read_buf(&mut self.inbound).await.unwrap(), 0);
        }
    }

    async fn ask(&mut self, command: Cmd) -> Cmd {
        let mut bytes = BytesMut::new();
        encode_command(&BaseCommand::new(command), &mut bytes);
        self.socket.write_all(&bytes).await.unwrap();
        self.receive().await
    }

    async fn lookup(&mut self, topic: &str, authoritative: bool) -> CommandLookupTopicResponse {
        let lookup = Cmd::LookupTopic(CommandLookupTopic {
            topic: Some(topic.to_owned()),
            request_id: Some(1),
            authoritative: Some(authoritative),
            ..Default::default()
        });
        match self.ask(lookup).await {
            Cmd::LookupTopicResponse(response) => response,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the producer's generated name.
    async fn create_producer(&mut self) -> Result<String, ServerError> {
        let producer = Cmd::Producer(CommandProducer {
            topic: Some(TOPIC.to_owned()),
            producer_id: Some(1),
            request_id: Some(2),
            ..Default::default()
        });
        match self.ask(producer).await {
            Cmd::ProducerSuccess(success) => Ok(success.producer_name().to_owned()),
            Cmd::Error(error) => Err(error.error()),
            other => panic!("{other:?}"),
        }
    }

    async fn publish(&mut self) -> MessageIdData {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(1),
            ..Default::default()
        };
        let send = BaseCommand::new(Cmd::Send(CommandSend {
            producer_id: Some(1),
            sequence_id: Some(0),
            ..Default::default()
        }));
        let (entry, mut bytes) = (encode_entry(&metadata, b"x"), BytesMut::new());
        encode_payload_header(&send, entry.len(), &mut bytes);
        bytes.extend_from_slice(&entry);
        self.socket.write_all(&bytes).await.unwrap();
        match self.receive().await {
            Cmd::SendReceipt(receipt) => receipt.message_id.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    async fn subscribe(&mut self) {
        let subscribe = Cmd::Subscribe(CommandSubscribe {
            topic: Some(TOPIC.to_owned()),
            subscription: Some("s".to_owned()),
            sub_type: Some(SubType::Exclusive as i32),
            initial_position: Some(InitialPosition::Earliest as i32),
            consumer_id: Some(1),
            request_id: Some(3),
            ..Default::default()
        });
        assert!(matches!(self.ask(subscribe).await, Cmd::Success(_)));
    }

    async fn next_message(&mut self) -> MessageIdData {
        let flow = Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(1),
        });
        match self.ask(flow).await {
            Cmd::Message(message) => message.message_id.unwrap(),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_broker_refuses_an_uninitialized_cluster_and_writes_nothing() {
    let stores = SharedStores::default();
    let started = Broker::start_in_cluster(settings(), stores.open(), |_, _| async {});
    let error = started.await.err().unwrap().to_string();
    assert!(error.contains("no cluster named \"c\""), "{error}");
    assert_eq!(stores.paths(), [""; 0]);
}

#[tokio::test]
async fn lookups_redirect_to_the_leader_and_then_name_the_owner() {
    let stores = initialized().await;
    let (a, b) = (Member::start(&stores).await, Member::start(&stores).await);
    let (mut at_a, mut at_b) = (a.connect().await, b.connect().await);
    let summary = |response: CommandLookupTopicResponse| {
        assert!(!response.proxy_through_service_url());
        let url = response.broker_service_url().to_owned();
        (response.response(), url, response.authoritative())
    };
    let redirect = (LookupType::Redirect, a.url(), false);
    assert_eq!(summary(at_b.lookup(TOPIC, false).await), redirect);
    let connect = (LookupType::Connect, b.url(), true);
    assert_eq!(summary(at_b.lookup(TOPIC, true).await), connect);
    assert_eq!(summary(at_a.lookup(TOPIC, false).await), connect);
    let refused = at_a.create_producer().await;
    assert_eq!(refused, Err(ServerError::ServiceNotReady));

    let missing = at_b.lookup("persistent://public/missing/a", false).await;
    assert_eq!(missing.error(), ServerError::TopicNotFound);
    let counters = b.cluster.snapshot().await.unwrap().counters;
    let answered = (counters.lookup_answers, counters.lookup_redirects);
    assert_eq!((answered, counters.lookup_failures), ((1, 1), 1));
}

#[tokio::test]
async fn a_lookup_names_the_requested_listener_of_another_broker() {
    let stores = initialized().await;
    let start = async |host: &str, names: &[&str]| {
        let listener = |name: &&str| AdvertisedListener {
            name: (*name).to_owned(),
            binary: Some(format!("pulsar://{host}.{name}:6650")),
            ..AdvertisedListener::default()
        };
        let settings = BrokerSettings {
            advertised_listeners: names.iter().map(listener).collect(),
            ..settings()
        };
        Member::start_with(&stores, settings).await
    };
    let a = start("a", &["inside", "outside", "extra"]).await;
    let b = start("b", &["inside", "outside"]).await;
    b.acquire().await;
    let mut client = a.connect().await;
    let mut lookup = async |listener: &str| {
        let lookup = Cmd::LookupTopic(CommandLookupTopic {
            topic: Some(TOPIC.to_owned()),
            request_id: Some(1),
            advertised_listener_name: Some(listener.to_owned()),
            ..Default::default()
        });
        match client.ask(lookup).await {
            Cmd::LookupTopicResponse(response) => response.broker_service_url.or(response.message),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(lookup("").await.unwrap(), "pulsar://b.inside:6650");
    assert_eq!(lookup("outside").await.unwrap(), "pulsar://b.outside:6650");
    assert_eq!(
        lookup("extra").await.unwrap(),
        "the broker do not have extra listener"
    );
}

/// Deduplication would take two producers with one name for the same producer.
#[tokio::test]
async fn generated_producer_names_differ_between_starts() {
    let stores = initialized().await;
    let mut names = Vec::new();
    for _ in 0..2 {
        let member = Member::start(&stores).await;
        member.acquire().await;
        names.push(member.connect().await.create_producer().await.unwrap());
        assert_eq!(member.broker.stop().await, ShutdownOutcome::Clean);
    }
    assert_ne!(names[0], names[1]);
}

#[tokio::test]
async fn messages_survive_an_unload_and_a_shutdown_of_their_owner() {
    let stores = initialized().await;
    let (a, b) = (Member::start(&stores).await, Member::start(&stores).await);
    let bundle = a.acquire().await;
    let (mut at_a, mut at_b) = (a.connect().await, b.connect().await);
    at_a.subscribe().await;
    at_a.create_producer().await.unwrap();
    let first = at_a.publish().await;

    let destination = Some(b.cluster.broker_id().to_owned());
    a.cluster.unload(bundle.clone(), destination).await.unwrap();
    for _ in 0..2 {
        let close = at_a.receive().await;
        assert!(matches!(
            close,
            Cmd::CloseProducer(_) | Cmd::CloseConsumer(_)
        ));
    }
    assert_eq!(
        at_a.lookup(TOPIC, false).await.broker_service_url(),
        b.url()
    );
    at_b.create_producer().await.unwrap();
    let second = at_b.publish().await;

    assert_eq!(b.broker.stop().await, ShutdownOutcome::Clean);
    assert_eq!(a.cluster.owned_bundles(), [bundle]);
    at_a.subscribe().await;
    for sent in [first, second] {
        let id = at_a.next_message().await;
        assert_eq!((id.ledger_id, id.entry_id), (sent.ledger_id, sent.entry_id));
    }
}

#[tokio::test]
async fn a_split_without_unloading_keeps_producers_connected() {
    let member = Member::start(&initialized().await).await;
    let bundle = member.acquire().await;
    let mut client = member.connect().await;
    client.create_producer().await.unwrap();
    let cluster = &member.cluster;
    let unknown = cluster.split(bundle.clone(), Some("x"), Vec::new(), false);
    assert!(unknown.await.is_err());
    (cluster.split(bundle.clone(), None, Vec::new(), false).await).unwrap();
    let mut status = cluster.subscribe();
    let is_split = status.wait_for(|it| it.owned.len() == 2 && !it.owned.contains(&bundle));
    drop(is_split.await.unwrap());
    client.publish().await;
    let namespace = NamespaceName::parse("public/default").unwrap();
    let bundles = cluster.bundles(&namespace).await.unwrap();
    assert_eq!(bundles.boundaries(), [0, 0x7fff_ffff, u32::MAX]);
}

#[tokio::test]
async fn a_broker_that_refuses_connections_appears_dead_for_one_session() {
    let web = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let broker = BrokerAddress {
        web_url: Some(format!("http://{}", web.local_addr().unwrap())),
        ..BrokerAddress::default()
    };
    let skip = async |duration| {
        tokio::time::pause();
        tokio::time::advance(duration).await;
        tokio::time::resume();
    };
    let prober = Prober::new(Duration::from_secs(30));
    assert!(!prober.appears_dead(&broker).await);
    drop(web);
    skip(Prober::INTERVAL).await;
    assert!(prober.appears_dead(&broker).await);
    skip(Duration::from_secs(40)).await;
    assert!(!prober.appears_dead(&broker).await);
}

#[tokio::test]
async fn lookups_that_wait_for_a_dead_owner_are_limited() {
    let stores = initialized().await;
    let owner = Member::start(&stores).await;
    let mut limited = settings();
    limited.cluster_settings.ownership.waiting_requests_max = 1;
    let other = Member::start_with(&stores, limited).await;
    owner.acquire().await;
    let target = Target::Topic(TopicName::parse(TOPIC).unwrap());
    let lookup = || other.cluster.lookup(target.clone(), Assign::Yes);
    lookup().await.unwrap();
    drop(owner._web);
    // The last probe's result is used for a while.
    let refusal = loop {
        if let Err(error) =
            tokio::select! { first = lookup() => first, second = lookup() => second }
        {
            break error;
        }
    };
    let is_limited = matches!(refusal, hulse_ownership::ClusterError::TooManyRequests(_));
    assert!(is_limited, "{refusal}");
}

#[tokio::test]
async fn a_dead_letter_reaches_a_topic_on_another_broker() {
    send_dead_letter(settings()).await;
}

#[tokio::test]
async fn a_dead_letter_is_sent_with_the_credentials_of_the_broker() {
    let mut settings = settings();
    let own = &mut settings.authentication;
    own.enabled = true;
    own.providers =
        vec!["org.apache.pulsar.broker.authentication.AuthenticationProviderBasic".to_owned()];
    own.password_file = hulse_util::credentials::Secret::new("data:,bob:abNANd1rDfiNc");
    own.broker_client_plugin = "basic".to_owned();
    own.broker_client_parameters =
        hulse_util::credentials::Secret::new("userId:bob,password:secret");
    send_dead_letter(settings).await;
}

async fn send_dead_letter(settings: BrokerSettings) {
    const TARGET: &str = "persistent://pulsar/system/dead";
    let stores = initialized().await;
    let a = Member::start_with(&stores, settings.clone()).await;
    let b = Member::start_with(&stores, settings).await;
    a.acquire().await;
    let (mut at_a, mut at_b) = (a.connect().await, b.connect().await);
    assert_eq!(
        at_b.lookup(TARGET, true).await.broker_service_url(),
        b.url()
    );
    let property = |key: &str, value: &str| KeyValue {
        key: Some(format!("hulse.dead-letter.{key}")),
        value: Some(value.to_owned()),
    };
    let subscribe = |topic: &str, subscription_properties| {
        Cmd::Subscribe(CommandSubscribe {
            topic: Some(topic.to_owned()),
            subscription: Some("s".to_owned()),
            sub_type: Some(SubType::Shared as i32),
            consumer_id: Some(1),
            request_id: Some(3),
            subscription_properties,
            ..Default::default()
        })
    };
    let policy = vec![property("max-deliveries", "1"), property("topic", TARGET)];
    assert!(matches!(
        at_a.ask(subscribe(TOPIC, policy)).await,
        Cmd::Success(_)
    ));
    assert!(matches!(
        at_b.ask(subscribe(TARGET, vec![])).await,
        Cmd::Success(_)
    ));
    at_a.create_producer().await.unwrap();
    let original = at_a.publish().await;
    let redeliver = CommandRedeliverUnacknowledgedMessages {
        consumer_id: Some(1),
        message_ids: vec![at_a.next_message().await],
        ..Default::default()
    };
    let mut bytes = BytesMut::new();
    let redeliver = BaseCommand::new(Cmd::RedeliverUnacknowledgedMessages(redeliver));
    encode_command(&redeliver, &mut bytes);
    let flow = Cmd::Flow(CommandFlow {
        consumer_id: Some(1),
        message_permits: Some(1),
    });
    encode_command(&BaseCommand::new(flow), &mut bytes);
    at_a.socket.write_all(&bytes).await.unwrap();

    let copy = tokio::time::timeout(Duration::from_secs(20), at_b.next_message()).await;
    assert_ne!(copy.unwrap().ledger_id, original.ledger_id);
}

#[tokio::test]
async fn brokers_that_get_one_number_after_a_restore_stay_distinct() {
    let stores = initialized().await;
    let first = Member::start(&stores).await;
    let counter = hulse_model::paths::cluster::PRODUCER_NAME_COUNTER;
    for path in stores.paths().iter().filter(|it| it.starts_with(counter)) {
        stores.with_keys(|tree| tree.delete(path, Expect::Anything).unwrap());
    }
    stores.with_keys(|tree| tree.restore_next_number(counter.to_owned(), 0));
    let second = Member::start(&stores).await;
    first.acquire().await;
    assert!(first.cluster.is_leader() && !second.cluster.is_leader());
}
