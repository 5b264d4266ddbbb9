//! A round of the churn. Every name in it is new, and it leaves nothing behind that it could delete.

use crate::support::admin::call_url;
use anyhow::{Context, Result};
use hulse_client::schema::{SchemaInfo, SchemaType};
use hulse_client::{Client, Position, SubscriptionType};
use serde_json::json;
use std::time::Duration;

const MESSAGES: usize = 20;

/// Outlives all rounds.
const LASTING_NAMESPACE: &str = "public/default";

/// Where the rounds run.
pub struct Workload {
    url: String,
    http: String,
    cluster: &'static str,
}

impl Workload {
    pub fn new(url: &str, http: &str, cluster: &'static str) -> Workload {
        Workload {
            url: url.to_owned(),
            http: http.to_owned(),
            cluster,
        }
    }

    pub async fn round(&self, round: u32) -> Result<()> {
        let client = Client::connect(&self.url).await?;
        let name = format!("r{round}");
        tokio::try_join!(
            self.short_lived_tenant(&client, &name),
            self.short_lived_topic(&client, &name),
            short_lived_clients(&client, &name),
        )?;
        client.close().await;
        self.call("GET", "/metrics/", "").await
    }

    async fn short_lived_tenant(&self, client: &Client, name: &str) -> Result<()> {
        let tenant = format!("/admin/v2/tenants/{name}");
        let namespace = format!("/admin/v2/namespaces/{name}/n");
        let clusters = json!({"allowedClusters": [self.cluster]});
        self.call("PUT", &tenant, &clusters.to_string()).await?;
        let policies =
            json!({"replication_clusters": [self.cluster], "message_ttl_in_seconds": 600});
        self.call("PUT", &namespace, &policies.to_string()).await?;
        let partitions = format!("/admin/v2/persistent/{name}/n/t/partitions");
        self.call("PUT", &partitions, "2").await?;
        let topic = format!("{name}/n/t");
        exchange(client, &topic, name, schema(name), true).await?;
        let delete = format!("{namespace}?force=true");
        self.call("DELETE", &delete, "").await?;
        self.call("DELETE", &tenant, "").await
    }

    async fn short_lived_topic(&self, client: &Client, name: &str) -> Result<()> {
        let topic = format!("{LASTING_NAMESPACE}/{name}");
        let path = format!("/admin/v2/persistent/{topic}");
        exchange(client, &topic, name, schema(name), true).await?;
        self.call("POST", &format!("{path}/maxProducers"), "5")
            .await?;
        self.call("GET", &format!("{path}/stats"), "").await?;
        self.call("DELETE", &format!("{path}?force=true"), "").await
    }

    async fn call(&self, method: &'static str, path: &str, body: &str) -> Result<()> {
        let (url, body) = (format!("{}{path}", self.http), body.to_owned());
        tokio::task::spawn_blocking(move || call_url(url, method, &body)).await??;
        Ok(())
    }
}

/// Producers, subscriptions, readers and patterns with new names, on topics that nobody deletes.
async fn short_lived_clients(client: &Client, name: &str) -> Result<()> {
    let lasting = format!("{LASTING_NAMESPACE}/lasting");
    exchange(client, &lasting, name, schema("Lasting"), true).await?;
    let reader = client.reader(&lasting).start(Position::Latest);
    reader.open().await?.close().await?;

    let pattern = format!("persistent://{LASTING_NAMESPACE}/{name}-none.*");
    let watcher = client.consumer(name).pattern(pattern).subscribe().await?;
    watcher.close().await?;

    let vanishing = format!("non-persistent://{LASTING_NAMESPACE}/{name}-vanishing");
    exchange(client, &vanishing, name, schema(name), false).await
}

fn schema(name: &str) -> SchemaInfo {
    let definition = json!({"type": "record", "name": name, "fields": []});
    SchemaInfo::new(SchemaType::Json, definition.to_string())
}

/// Sends messages through a new subscription, and removes it. A persistent topic gets a transaction.
async fn exchange(
    client: &Client,
    topic: &str,
    name: &str,
    schema: SchemaInfo,
    is_persistent: bool,
) -> Result<()> {
    let run = async {
        let consumer = client.consumer(name).topic(topic).schema(schema.clone());
        let consumer = consumer.subscription_type(SubscriptionType::KeyShared);
        let consumer = consumer.subscribe().await?;
        let producer = client.producer(topic).name(name).schema(schema);
        let producer = producer.batching(None).create().await?;
        let mut transaction = None;
        if is_persistent {
            transaction = Some(client.transaction(Duration::from_secs(60)).await?);
        }
        let mut receipts = Vec::new();
        for number in 0..MESSAGES {
            let mut message = producer.message("{}").key(format!("{name}-{number}"));
            if let Some(transaction) = &transaction {
                message = message.transaction(transaction);
            }
            receipts.push(message.enqueue().await?);
        }
        for receipt in receipts {
            receipt.await?;
        }
        // A non-persistent topic may drop messages, so nothing waits for them.
        if let Some(transaction) = transaction {
            transaction.commit().await?;
            for _ in 0..MESSAGES {
                consumer.ack(&consumer.receive().await?)?;
            }
        }
        producer.close().await?;
        consumer.unsubscribe().await
    };
    run.await.with_context(|| topic.to_owned())
}
