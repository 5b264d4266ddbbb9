//! The broker of a history, and its topics.

use super::application::{Application, MAX_MESSAGE_SIZE, SCHEMAS, SubscriptionOptions};
use crate::support::admin::{call_url, call_v2};
use crate::support::broker::RestartableBroker;
use crate::support::eventually;
use crate::support::pulsar::{Endpoints, Pulsar};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use xtask::workspace::Workspace;

const TOPIC: &str = "orders";

/// The subscription from which the dead letters are recorded.
pub const OBSERVER: &str = "observer";

/// The partition that a full name stands for, if it is one of the application's topic.
pub fn partition_of(topic: &str) -> Option<u32> {
    let (_, local) = topic.rsplit_once('/')?;
    match local.strip_prefix(TOPIC)? {
        "" => Some(0),
        suffix => suffix.strip_prefix("-partition-")?.parse().ok(),
    }
}

/// A new Hulse for each history, or an Apache Pulsar that successive histories share.
pub enum Server {
    Hulse(RestartableBroker),
    Pulsar {
        pulsar: Pulsar,
        has_index_acks: bool,
    },
}

impl Server {
    /// Hulse keeps its data and log in the directory `name`, beside the records.
    pub fn start(workspace: &Workspace, application: &Application, name: &str) -> Result<Server> {
        let has_index_acks = application.broker_has_index_acks;
        let settings = [
            &format!("maxMessageSize={MAX_MESSAGE_SIZE}"),
            &format!("acknowledgmentAtBatchIndexLevelEnabled={has_index_acks}"),
            "transactionCoordinatorEnabled=true",
            "schemaCompatibilityStrategy=BACKWARD",
            "activeConsumerFailoverDelayTimeMillis=100",
        ];
        if application.is_on_pulsar {
            let pulsar = Pulsar::start(workspace, &settings)?;
            pulsar.wait_for_coordinator()?;
            return Ok(Server::Pulsar {
                pulsar,
                has_index_acks,
            });
        }
        RestartableBroker::start(workspace, &format!("histories/{name}"), &settings)
            .map(Server::Hulse)
    }

    pub fn can_also_serve(&self, application: &Application) -> bool {
        match self {
            Server::Hulse(_) => false,
            Server::Pulsar { has_index_acks, .. } => {
                *has_index_acks == application.broker_has_index_acks
            }
        }
    }

    pub fn endpoints(&self) -> Endpoints {
        match self {
            Server::Hulse(broker) => broker.endpoints(),
            Server::Pulsar { pulsar, .. } => pulsar.endpoints(),
        }
    }

    pub fn kill_and_start(&mut self) -> Result<()> {
        match self {
            Server::Hulse(broker) => broker.kill_and_start(&[]),
            Server::Pulsar { pulsar, .. } => pulsar.kill_and_start(),
        }
    }
}

/// The namespace of one history.
pub struct Namespace {
    broker: Endpoints,
    name: String,
}

impl Namespace {
    /// Creates it with the application's topics, schemas and subscriptions.
    pub fn create(
        broker: Endpoints,
        history: &str,
        application: &Application,
    ) -> Result<Namespace> {
        let name = format!("public/history-{history}");
        let policies = json!({"replication_clusters": ["standalone"], "deduplicationEnabled": application.deduplicates});
        call_v2(
            &broker,
            "PUT",
            &format!("namespaces/{name}"),
            &policies.to_string(),
        )?;
        let namespace = Namespace { broker, name };
        let topic = namespace.topic();
        match application.partitions {
            0 => namespace.call("PUT", &topic, "")?,
            count => namespace.call("PUT", &format!("{topic}/partitions"), &count.to_string())?,
        };
        if application.has_schemas() {
            namespace.upload_schemas(&topic)?;
        }
        for subscription in &application.subscriptions {
            namespace.create_subscription(subscription, application.has_schemas())?;
        }
        Ok(namespace)
    }

    fn upload_schemas(&self, topic: &str) -> Result<()> {
        let path = topic.replace("persistent://", "schemas/") + "/schema";
        for definition in SCHEMAS {
            let schema = json!({"type": "JSON", "schema": definition, "properties": {}});
            self.call("POST", &path, &schema.to_string())?;
        }
        Ok(())
    }

    fn create_subscription(
        &self,
        subscription: &SubscriptionOptions,
        has_schemas: bool,
    ) -> Result<()> {
        let path = format!("{}/subscription/{}", self.topic(), subscription.name);
        self.call("PUT", &path, "")?;
        let Some(policy) = subscription.dead_letters else {
            return Ok(());
        };
        let topic = self.dead_letter_topic(subscription);
        self.call("PUT", &topic, "")?;
        self.call("PUT", &format!("{topic}/subscription/{OBSERVER}"), "")?;
        if policy.is_by_broker {
            let mut properties =
                json!({"hulse.dead-letter.max-deliveries": policy.max_deliveries.to_string()});
            if !policy.has_default_name {
                properties["hulse.dead-letter.topic"] = topic.into();
            }
            self.call(
                "PUT",
                &format!("{path}/properties"),
                &properties.to_string(),
            )?;
        } else if has_schemas {
            // A library cannot move a message whose schema the topic refuses.
            self.upload_schemas(&topic)?;
        }
        Ok(())
    }

    pub fn topic(&self) -> String {
        format!("persistent://{}/{TOPIC}", self.name)
    }

    pub fn dead_letter_topic(&self, subscription: &SubscriptionOptions) -> String {
        if subscription
            .dead_letters
            .is_some_and(|policy| policy.has_default_name)
        {
            format!("{}-{}-DLQ", self.topic(), subscription.name)
        } else {
            format!("persistent://{}/failed-{}", self.name, subscription.name)
        }
    }

    pub fn unload_topic(&self) -> Result<()> {
        // Pulsar refuses while the topic is still loading.
        eventually(|| self.call("PUT", &format!("{}/unload", self.topic()), "")).map(drop)
    }

    /// Returns a subscription's dead letters, and waits until the broker has done so.
    pub fn redrive(&self, subscription: &SubscriptionOptions) -> Result<()> {
        let from = self.dead_letter_topic(subscription);
        let url = format!(
            "http://{}/hulse/control/persistent/{}/{TOPIC}/subscription/{}/redrive?from={from}",
            self.broker.web, self.name, subscription.name
        );
        let started = call_url(url, "POST", "")?;
        let cursor = started["subscription"]
            .as_str()
            .context("the redrive names no subscription")?;
        eventually(|| {
            let stats = self.call("GET", &format!("{from}/stats"), "")?;
            let backlog = &stats["subscriptions"][cursor]["msgBacklog"];
            ensure!(backlog == 0, "the redrive has a backlog of {backlog}");
            Ok(())
        })
    }

    /// `path` may begin with a topic's full name.
    fn call(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        call_v2(&self.broker, method, &path.replace("://", "/"), body)
    }
}
