//! The broker under test, and shortcuts.

use crate::support::Broker;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeySize, PrivateDecryptingKey};
use base64::Engine;
use futures_util::future::select_all;
use hulse_admin_compare::http::call;
use hulse_client::{
    Batching, Client, ClientBuilder, Consumer, ConsumerBuilder, ErrorKind, InitialPosition, Keys,
    Message, MessageId, Position, Producer, ProducerBuilder,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{LazyLock, Mutex};
use std::task::Poll;
use std::time::Duration;
use tracing_subscriber::EnvFilter;

/// A generous timeout that only a failing test reaches.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A delay that no test waits out.
pub const NEVER: Duration = Duration::from_secs(3600);

pub const SOON: Duration = Duration::from_millis(50);

pub struct Fixture {
    pub client: Client,
    pub url: String,
    pub namespace: String,
    pub is_hulse: bool,
    pub web: String,
}

pub fn block_on(test: impl Future<Output = ()>) {
    block_on_within(TIMEOUT, test);
}

fn block_on_within(timeout: Duration, test: impl Future<Output = ()>) {
    // `RUST_LOG=hulse_client=debug` shows the client's log. Only the first call succeeds.
    let log = tracing_subscriber::fmt().with_env_filter(EnvFilter::from_default_env());
    drop(log.with_writer(std::io::stderr).try_init());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    let test = async { tokio::time::timeout(timeout, test).await };
    runtime.block_on(test).expect("the test timed out");
}

/// Runs a test in a new namespace that retains all messages.
pub fn run(test: impl AsyncFnOnce(&Fixture)) {
    run_with(&[], test);
}

/// Like `run`, with settings for the broker that it starts.
pub fn run_with(settings: &[&str], test: impl AsyncFnOnce(&Fixture)) {
    run_within(TIMEOUT, settings, test);
}

/// Like `run`, for a test that waits for the statistics that Apache Pulsar renews once a minute.
pub fn run_with_broker_stats(test: impl AsyncFnOnce(&Fixture)) {
    run_within(TIMEOUT + Duration::from_secs(60), &[], test);
}

fn run_within(timeout: Duration, settings: &[&str], test: impl AsyncFnOnce(&Fixture)) {
    let folder = tempfile::tempdir().unwrap();
    let variable = |name| std::env::var(name).ok();
    let given = variable("HULSE_TEST_SERVICE_URL").zip(variable("HULSE_TEST_ADMIN_URL"));
    let broker = given
        .is_none()
        .then(|| Broker::start(folder.path(), settings));
    let own = broker.as_ref().map(|it| (it.url.clone(), it.web.clone()));
    let (url, web) = given.or(own).unwrap();
    block_on_within(timeout, async {
        let namespace = format!("public/client-{}", uuid::Uuid::new_v4().simple());
        let fixture = Fixture::new(url, &web, namespace, broker.is_some()).await;
        test(&fixture).await;
        fixture.client.close().await;
    });
}

pub fn builder(url: &str) -> ClientBuilder {
    Client::builder(url).discovery_interval(Duration::from_millis(200))
}

impl Fixture {
    pub async fn new(url: String, web: &str, namespace: String, is_hulse: bool) -> Fixture {
        let fixture = Fixture {
            client: builder(&url).connect().await.unwrap(),
            url,
            is_hulse,
            namespace,
            web: web.trim_start_matches("http://").replace('/', ""),
        };
        let namespace = format!("namespaces/{}", fixture.namespace);
        fixture.admin("PUT", &namespace, "");
        let retention = r#"{"retentionTimeInMinutes":60,"retentionSizeInMB":-1}"#;
        fixture.admin("POST", &format!("{namespace}/retention"), retention);
        fixture
    }

    /// The messages of a topic, once its transactions so far have ended. It publishes a last one.
    pub async fn read_all(&self, name: &str) -> Vec<Message> {
        let reader = self
            .client
            .reader(self.topic(name))
            .start(Position::Earliest);
        let (reader, mut messages) = (reader.open().await.unwrap(), Vec::new());
        let producer = self.producer(name).create().await.unwrap();
        let end = producer.send("end").await.unwrap();
        loop {
            match reader.receive().await.unwrap() {
                message if message.id() == end => return messages,
                message => messages.push(message),
            }
        }
    }

    pub fn topic(&self, name: &str) -> String {
        format!("persistent://{}/{name}", self.namespace)
    }

    /// Calls the REST API, which must succeed.
    pub fn admin(&self, method: &str, path: &str, body: &str) -> String {
        let (mut path, web) = (format!("/admin/v2/{path}"), &self.web);
        let mut response = call(web, method, &path, body).unwrap();
        // Pulsar redirects to itself when it first loads a bundle.
        if response.status == 307 {
            path.push_str(if path.contains('?') { "&" } else { "?" });
            response = call(web, method, &format!("{path}authoritative=true"), body).unwrap();
        }
        assert!(response.status < 300, "{method} {path}: {response:?}");
        response.body
    }

    /// Calls the REST API for a topic, with a path such as `t/stats`.
    pub fn topic_admin(&self, method: &str, path: &str, body: &str) -> String {
        let path = format!("persistent/{}/{path}", self.namespace);
        self.admin(method, &path, body)
    }

    pub fn partition(&self, name: &str, count: u32) {
        self.topic_admin("PUT", &format!("{name}/partitions"), &count.to_string());
    }

    pub fn deduplicate(&self) {
        let path = format!("namespaces/{}/deduplication", self.namespace);
        self.admin("POST", &path, "true");
    }

    /// Whether each partition has subscription `s`.
    pub fn is_subscribed(&self, name: &str, partitions: u32) -> bool {
        (0..partitions).all(|it| {
            self.subscription(&format!("{name}-partition-{it}"))
                .is_object()
        })
    }

    pub fn stats(&self, name: &str) -> Value {
        serde_json::from_str(&self.topic_admin("GET", &format!("{name}/stats"), "")).unwrap()
    }

    /// The statistics of subscription `s`.
    pub fn subscription(&self, name: &str) -> Value {
        self.stats(name)["subscriptions"]["s"].take()
    }

    pub async fn wait_for_backlog(&self, name: &str, entries: u64) {
        eventually(|| self.subscription(name)["msgBacklog"] == entries).await;
    }

    /// The backlog of subscription `s` over all partitions.
    pub fn total_backlog(&self, name: &str) -> u64 {
        let path = format!("{name}/partitioned-stats?getPreciseBacklog=true");
        let stats: Value = serde_json::from_str(&self.topic_admin("GET", &path, "")).unwrap();
        stats["subscriptions"]["s"]["msgBacklog"].as_u64().unwrap()
    }

    pub fn producer(&self, name: &str) -> ProducerBuilder {
        self.client.producer(self.topic(name))
    }

    /// A consumer of subscription `s` from the earliest message.
    pub fn consumer(&self, name: &str) -> ConsumerBuilder {
        consumer(&self.client, &self.topic(name))
    }

    /// Publishes the numbers as text, in batches of `batch` unless it is 1.
    pub async fn publish(&self, name: &str, numbers: Range<u32>, batch: u32) -> Vec<MessageId> {
        let producer = self.producer(name).batching(batches(batch));
        let producer = producer.create().await.unwrap();
        let ids = publish(&producer, numbers).await;
        producer.close().await.unwrap();
        ids
    }
}

pub fn consumer(client: &Client, topic: &str) -> ConsumerBuilder {
    let consumer = client.consumer("s").topic(topic);
    consumer.initial_position(InitialPosition::Earliest)
}

/// Batches that are sent only when they are full or flushed.
pub fn batches(size: u32) -> Option<Batching> {
    (size > 1).then(|| Batching::new().max_messages(size).max_delay(NEVER))
}

pub async fn publish(producer: &Producer, numbers: Range<u32>) -> Vec<MessageId> {
    let mut receipts = Vec::new();
    for number in numbers {
        let message = producer.message(number.to_string());
        receipts.push(message.enqueue().await.unwrap());
    }
    producer.flush().await.unwrap();
    futures_util::future::try_join_all(receipts).await.unwrap()
}

pub fn number(message: &Message) -> u32 {
    let digits = message.payload().split(|byte| *byte == b' ').next();
    str::from_utf8(digits.unwrap()).unwrap().parse().unwrap()
}

/// A number, padded with spaces to at least `size` bytes.
pub fn padded(number: u32, size: usize) -> Vec<u8> {
    let mut payload = vec![b' '; size.max(10)];
    let digits = number.to_string();
    payload[..digits.len()].copy_from_slice(digits.as_bytes());
    payload
}

/// Publishes the numbers with the size that `size` gives each.
pub async fn publish_padded(
    producer: ProducerBuilder,
    numbers: Range<u32>,
    size: fn(u32) -> usize,
) {
    let producer = producer.max_pending_bytes(4 << 20).create().await.unwrap();
    for number in numbers {
        let message = producer.message(padded(number, size(number)));
        drop(message.enqueue().await.unwrap());
    }
    producer.close().await.unwrap();
}

/// Has the consumers receive and acknowledge until they have had `count` different numbers. Returns
/// all in the order of their arrival.
pub async fn consume_together(consumers: &[Consumer], count: usize, pause: Duration) -> Vec<u32> {
    let numbers = Mutex::new((Vec::new(), BTreeSet::new()));
    let consume = async |consumer: &Consumer| {
        while numbers.lock().unwrap().1.len() < count {
            let message = consumer.receive().await.unwrap();
            // A partition that was shed delivers it again.
            if consumer.ack(&message).is_ok() {
                let (all, different) = &mut *numbers.lock().unwrap();
                all.push(number(&message));
                different.insert(number(&message));
            }
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    };
    select_all(consumers.iter().map(|it| Box::pin(consume(it)))).await;
    numbers.into_inner().unwrap().0
}

pub async fn receive<S>(consumer: &Consumer<S>, count: usize) -> Vec<Message<S>> {
    let mut messages = Vec::new();
    for _ in 0..count {
        messages.push(consumer.receive().await.unwrap());
    }
    messages
}

/// Receives and acknowledges `count` numbers.
pub async fn consume(consumer: &Consumer, count: usize) -> Vec<u32> {
    let mut numbers = Vec::new();
    for _ in 0..count {
        let message = consumer.receive().await.unwrap();
        consumer.ack(&message).unwrap();
        numbers.push(number(&message));
    }
    numbers
}

pub fn sorted(mut numbers: Vec<u32>) -> Vec<u32> {
    numbers.sort_unstable();
    numbers
}

pub fn all(numbers: Range<u32>) -> Vec<u32> {
    numbers.collect()
}

/// Drops a future that is not ready after this many polls.
pub async fn cancel_after<T>(mut polls: u32, future: impl Future<Output = T>) -> Option<T> {
    let mut future = std::pin::pin!(future);
    std::future::poll_fn(|cx| {
        let result = (polls > 0).then(|| future.as_mut().poll(cx));
        polls = polls.saturating_sub(1);
        match result {
            Some(Poll::Ready(value)) => Poll::Ready(Some(value)),
            _ if polls == 0 => Poll::Ready(None),
            _ => Poll::Pending,
        }
    })
    .await
}

pub fn kind<T: std::fmt::Debug>(result: hulse_client::Result<T>) -> ErrorKind {
    result.unwrap_err().kind()
}

/// Polls a condition. The test's timeout ends the wait.
pub async fn eventually(mut condition: impl FnMut() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// An RSA key pair named `k`.
pub fn keys() -> Keys {
    static KEYS: LazyLock<[String; 2]> = LazyLock::new(|| {
        let pem = |label: &str, der: &[u8]| {
            let text = base64::engine::general_purpose::STANDARD.encode(der);
            format!("-----BEGIN {label} KEY-----\n{text}\n-----END {label} KEY-----\n")
        };
        let key = PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap();
        let public = pem("PUBLIC", key.public_key().as_der().unwrap().as_ref());
        [public, pem("PRIVATE", key.as_der().unwrap().as_ref())]
    });
    let [public, private] = KEYS.clone();
    Keys::new().public("k", public).private("k", private)
}
