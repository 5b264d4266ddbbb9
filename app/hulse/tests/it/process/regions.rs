//! Helpers for tests with several brokers.

use crate::support::Broker;
use hulse_admin_compare::http::call;
use hulse_client::{Client, InitialPosition, Message, ProducerBuilder};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A generous timeout that only a failing test reaches.
const TIMEOUT: Duration = Duration::from_secs(60);

pub const TOPICS: &str = "persistent/public/default";

/// Keeps messages that have no subscription.
pub const RETAIN: [&str; 2] = [
    "defaultRetentionTimeInMinutes=-1",
    "defaultRetentionSizeInMB=-1",
];

pub fn block_on<T>(test: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let test = async { tokio::time::timeout(TIMEOUT, test).await };
    runtime.block_on(test).expect("the test timed out")
}

/// Polls until `observe` returns `expected`.
#[track_caller]
pub fn wait_for<T: PartialEq<E> + std::fmt::Debug, E: std::fmt::Debug>(
    mut observe: impl FnMut() -> T,
    expected: E,
) {
    let mut found = None;
    let waited = hulse_test_servers::wait_until(TIMEOUT, || *found.insert(observe()) == expected);
    assert!(waited.is_ok(), "{found:?} is not {expected:?}");
}

/// Calls the REST API, which must succeed without a warning.
#[track_caller]
pub fn admin(broker: &Broker, method: &str, path: &str, body: impl Into<Value>) {
    let body = Some(body.into()).filter(|body| !body.is_null());
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let response = call(&broker.web, method, &format!("/admin/v2/{path}"), &body).unwrap();
    let mut headers = response.headers.iter();
    let has_warning = headers.any(|(name, _)| name.eq_ignore_ascii_case("warning"));
    assert!(
        response.status < 300 && !has_warning,
        "{path}: {response:?}"
    );
}

/// The status of an admin call without a body.
pub fn status(broker: &Broker, method: &str, path: &str) -> u16 {
    call(&broker.web, method, &format!("/admin/v2/{path}"), "")
        .unwrap()
        .status
}

/// The JSON of a GET request, or null.
pub fn get(broker: &Broker, path: &str) -> Value {
    serde_json::from_str(&call(&broker.web, "GET", path, "").unwrap().body).unwrap_or_default()
}

pub fn stats(broker: &Broker, topic: &str) -> Value {
    get(broker, &format!("/admin/v2/{TOPICS}/{topic}/stats"))
}

/// Waits until `hulse why` says this of a replicator.
#[track_caller]
pub fn wait_for_reason(broker: &Broker, topic: &str, remote: &str, text: &str) {
    let path = format!("/hulse/why/{TOPICS}/{topic}?subscription=pulsar.repl.{remote}");
    let observe = || Some(get(broker, &path).to_string()).filter(|why| !why.contains(text));
    wait_for(observe, None::<String>);
}

pub fn record(broker: &Broker) -> Value {
    json!({"serviceUrl": format!("http://{}", broker.web), "brokerServiceUrl": broker.url})
}

/// `<prefix><number>` for each number.
pub fn texts(prefix: &str, numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| format!("{prefix}{number}")).collect()
}

pub fn publish(
    broker: &Broker,
    topic: &str,
    texts: &[String],
    configure: impl FnOnce(ProducerBuilder) -> ProducerBuilder,
) {
    block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let producer = configure(client.producer(topic)).create().await.unwrap();
        let mut receipts = Vec::new();
        for text in texts {
            receipts.push(producer.message(text.clone()).enqueue().await.unwrap());
        }
        producer.flush().await.unwrap();
        futures_util::future::try_join_all(receipts).await.unwrap();
        client.close().await;
    });
}

/// Publishes each text as one entry.
pub fn publish_singly(broker: &Broker, topic: &str, texts: &[String]) {
    publish(broker, topic, texts, |producer| producer.batching(None));
}

/// Waits for the first `count` messages of a topic, and leaves them unacknowledged.
pub fn receive(broker: &Broker, topic: &str, count: usize) -> Vec<Message> {
    block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let consumer = client.consumer("s").topic(topic);
        let consumer = consumer.initial_position(InitialPosition::Earliest);
        let consumer = consumer.subscribe().await.unwrap();
        let mut messages = Vec::new();
        for _ in 0..count {
            messages.push(consumer.receive().await.unwrap());
        }
        consumer.close().await.unwrap();
        client.close().await;
        messages
    })
}

pub fn receive_texts(broker: &Broker, topic: &str, count: usize) -> Vec<String> {
    let text = |message: &Message| String::from_utf8(message.payload().to_vec()).unwrap();
    receive(broker, topic, count).iter().map(text).collect()
}

/// A fixed address for a broker, over which connections can be cut and responses lost.
#[derive(Default)]
pub struct Relay {
    pub url: String,
    target: Mutex<Option<String>>,
    sockets: Mutex<Vec<TcpStream>>,
    is_muted: AtomicBool,
    is_slow: AtomicBool,
}

impl Relay {
    /// It refuses connections until [`Relay::connect`].
    pub fn start() -> Arc<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Arc::new(Relay {
            url: format!("pulsar://{}", listener.local_addr().unwrap()),
            ..Relay::default()
        });
        let shared = relay.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let target = shared.target.lock().unwrap();
                if let Some(Ok(broker)) = target.as_ref().map(TcpStream::connect) {
                    shared.forward(&client, &broker, false);
                    shared.forward(&broker, &client, true);
                    shared.sockets.lock().unwrap().extend([client, broker]);
                }
            }
        });
        relay
    }

    fn forward(self: &Arc<Relay>, from: &TcpStream, to: &TcpStream, is_response: bool) {
        let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
        to.set_nodelay(true).unwrap();
        let relay = self.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 16 * 1024];
            while let Ok(read @ 1..) = from.read(&mut buffer) {
                let is_lost = is_response && relay.is_muted.load(SeqCst);
                if !is_lost && to.write_all(&buffer[..read]).is_err() {
                    break;
                }
                if is_response && relay.is_slow.load(SeqCst) {
                    std::thread::sleep(Duration::from_micros(10) * read as u32);
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    }

    /// Closes all connections, and passes new ones to this broker, if any.
    pub fn connect(&self, broker: Option<&Broker>) {
        self.connect_to(broker.map(|broker| broker.binary.clone()));
    }

    /// Like [`Relay::connect`], with `HOST:PORT`.
    pub fn connect_to(&self, address: Option<String>) {
        let mut target = self.target.lock().unwrap();
        *target = address;
        for socket in self.sockets.lock().unwrap().drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.is_muted.store(false, SeqCst);
    }

    /// Passes on what the broker sends at 100 kB/s.
    pub fn slow_down(&self) {
        self.is_slow.store(true, SeqCst);
    }

    /// Drops what the broker sends, until the next [`Relay::connect`].
    pub fn mute(&self) {
        self.is_muted.store(true, SeqCst);
    }
}
