//! The admin API of two brokers on shared in-memory stores.

mod authorization;
mod console;
mod coordinators;
mod credentials;
mod expansions;
mod leases;
mod limits;
mod routing;
mod sharing;
#[path = "../../../broker/src/membership/test_stores.rs"]
mod test_stores;
mod waiting_dead_letters;
mod warnings;

use crate::Api;
use crate::authorization::AllowAll;
use hulse_broker::{
    BookieList, Broker, BrokerSettings, ClusterStores, NewCluster, StorageHealth,
    initialize_cluster,
};
use hulse_model::{Bundles, TopicName};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use test_stores::SharedStores;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const NAMESPACE: &str = "/admin/v2/namespaces/public/default";
const TOPICS: &str = "/admin/v2/persistent/public/default";

struct Node {
    broker: Broker,
    api: Api,
    /// Header lines for each request.
    headers: &'static str,
}

/// The first and third bundle of `public/default` are on the first broker, the others on the
/// second.
struct Cluster {
    stores: SharedStores,
    nodes: [Node; 2],
}

#[derive(Debug)]
struct Reply {
    status: u16,
    location: Option<String>,
    /// A body that is not JSON is a string.
    body: Value,
}

impl Node {
    async fn start(stores: &SharedStores, base: BrokerSettings, headers: &'static str) -> Node {
        let settings = BrokerSettings {
            cluster: "c".to_owned(),
            bind_address: "127.0.0.1".to_owned(),
            advertised_address: "127.0.0.1".to_owned(),
            binary_port: 0,
            web_port: 0,
            ..base
        };
        let (sender, api) = tokio::sync::oneshot::channel();
        let broker = Broker::start_in_cluster(settings, stores.open(), async |broker, listener| {
            let api = crate::start_api(broker, listener, Arc::new(AllowAll), None, None);
            drop(sender.send(api.await));
        });
        Node {
            broker: broker.await.unwrap(),
            api: api.await.unwrap(),
            headers,
        }
    }

    fn id(&self) -> &str {
        self.api.broker.id()
    }

    /// Does not follow redirects.
    async fn send(&self, method: &str, path: &str, body: &str) -> Reply {
        send(
            method,
            &format!("http://{}{path}", self.id()),
            self.headers,
            body,
        )
        .await
    }

    /// Follows redirects.
    async fn call(&self, method: &str, path: &str, body: &str) -> Reply {
        let mut reply = self.send(method, path, body).await;
        for _ in 0..5 {
            if let Some(url) = &reply.location {
                reply = send(method, url, self.headers, body).await;
            }
        }
        reply
    }

    /// Returns the body of a call that must succeed.
    async fn ok(&self, method: &str, path: &str, body: &str) -> Value {
        let reply = self.call(method, path, body).await;
        assert!(
            matches!(reply.status, 200 | 204),
            "{method} {path}: {reply:?}"
        );
        reply.body
    }

    async fn get(&self, path: &str) -> Value {
        self.ok("GET", path, "").await
    }
}

async fn send(method: &str, url: &str, headers: &str, body: &str) -> Reply {
    let (address, path) = url
        .strip_prefix("http://")
        .unwrap()
        .split_once('/')
        .unwrap();
    let mut socket = TcpStream::connect(address).await.unwrap();
    let length = body.len();
    let request =
        format!("{method} /{path} HTTP/1.0\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let location = head
        .lines()
        .find_map(|line| line.strip_prefix("location: "));
    Reply {
        status: head[9..12].parse().unwrap(),
        location: location.map(str::to_owned),
        body: serde_json::from_str(body).unwrap_or_else(|_| body.into()),
    }
}

impl Cluster {
    async fn start() -> Cluster {
        Cluster::start_with(Default::default(), "").await
    }

    async fn start_with([first, second]: [BrokerSettings; 2], headers: &'static str) -> Cluster {
        let stores = SharedStores::default();
        let cluster = NewCluster {
            name: "c".to_owned(),
            data: json!({}),
            bundles: Some(4),
            coordinators: None,
            bookkeeper_instance: None,
        };
        initialize_cluster(stores.open().metadata, &cluster)
            .await
            .unwrap();
        let nodes = [
            Node::start(&stores, first, headers).await,
            Node::start(&stores, second, headers).await,
        ];
        let both = async || nodes[0].get("/admin/v2/brokers/c").await[1].is_string();
        eventually(both).await;
        for (range, node) in Bundles::equal(4).ranges().zip(nodes.iter().cycle()) {
            let path = format!("{NAMESPACE}/{range}/unload?destinationBroker={}", node.id());
            nodes[0].ok("PUT", &path, "").await;
        }
        Cluster { stores, nodes }
    }

    /// A topic's initial owner, and the other broker.
    fn owner_and_other(&self, topic: &str) -> (&Node, &Node) {
        let index = Bundles::equal(4).index_of(TopicName::parse(topic).unwrap().as_str());
        (&self.nodes[index % 2], &self.nodes[(index + 1) % 2])
    }

    async fn stop(self) {
        let [first, second] = self.nodes;
        tokio::join!(first.broker.stop(), second.broker.stop());
    }
}

/// Waits for something that another broker does after a notification.
async fn eventually(condition: impl AsyncFn() -> bool) {
    let mut poll = tokio::time::interval(Duration::from_millis(10));
    let wait = async {
        while !condition().await {
            poll.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(40), wait)
        .await
        .unwrap();
}
