//! The requests that only a topic's owner can execute, and their execution on this broker.
//!
//! Brokers of different versions exchange these types as JSON: add variants and fields with
//! defaults, and rename nothing.

use super::BrokerFacade;
use super::broker_client::Lane;
use base64::prelude::{BASE64_STANDARD, Engine};
use hulse_broker::handle::{LastMessage, NewMessage};
use hulse_events::transactions::TxnRequest;
use hulse_events::{AdminOp, AdminResult, BrokerError, EntrySelector, ErrorCode};
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_resources::leases;
use hulse_shard::DetailedTopicStats;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A topic can be unloaded again before its stats are read, so loading is retried.
const LOAD_ATTEMPTS_MAX: u32 = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum TopicRequest {
    /// Reply: `Partitions`.
    Find { may_create: bool },
    /// Like `Find` with auto-creation allowed, but creates nothing. Reply: `Partitions`.
    Lookup,
    /// Reply: `Result`.
    Execute(AdminOp),
    /// Reply: `LastMessage`.
    LastMessage,
    /// Loads the topic. Reply: `Stats`.
    Stats,
    /// Whether the topic has clients. Does not load it. Reply: `IsInUse`.
    IsInUse,
    /// Reply: `PublishTime`.
    PublishTime(Position),
    /// Reply: `Result`.
    Delete { force: bool },
    /// Reply: `Result`, with the position.
    Publish(PostedMessage),
}

/// The body of `POST /hulse/publish`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PostedMessage {
    /// In Base64.
    pub payload: String,
    pub key: Option<String>,
    #[serde(default)]
    pub properties: BTreeMap<String, String>,
    pub schema_version: Option<i64>,
}

impl PostedMessage {
    pub fn decode(&self) -> Result<NewMessage, BrokerError> {
        let payload = BASE64_STANDARD.decode(&self.payload).map_err(|error| {
            let text = format!("the payload is not Base64: {error}");
            BrokerError::new(ErrorCode::NotAllowedError, text)
        })?;
        Ok(NewMessage {
            payload,
            key: self.key.clone(),
            properties: self.properties.clone(),
            schema_version: self.schema_version,
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum TopicReply {
    Partitions(u32),
    Result(AdminResult),
    LastMessage(LastMessage),
    Stats {
        stats: Box<DetailedTopicStats>,
        owner: String,
    },
    IsInUse(bool),
    PublishTime(Option<u64>),
}

/// A request with its topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicCall {
    pub topic: TopicName,
    pub request: TopicRequest,
    /// The workflow's lease. The request is refused once it is gone.
    pub lease: Option<String>,
}

impl TopicCall {
    pub fn new(topic: &TopicName, request: TopicRequest) -> TopicCall {
        TopicCall {
            topic: topic.clone(),
            request,
            lease: None,
        }
    }

    pub(super) fn lane(&self) -> Lane {
        let TopicRequest::Execute(AdminOp::Transaction(request)) = &self.request else {
            return Lane::Admin;
        };
        match request {
            TxnRequest::Status { .. } | TxnRequest::Apply { .. } => Lane::Calls,
            TxnRequest::StoreCommits { .. } => Lane::Commits,
            _ => Lane::Admin,
        }
    }

    /// Whether executing it twice leaves the same state as once.
    pub fn is_idempotent(&self) -> bool {
        !matches!(
            self.request,
            TopicRequest::Execute(AdminOp::Skip {
                entries: Some(_),
                ..
            }) | TopicRequest::Publish(_)
        )
    }
}

impl BrokerFacade {
    /// Executes a request on this broker's shards.
    pub(super) async fn call_locally(&self, call: &TopicCall) -> Result<TopicReply, BrokerError> {
        let (topic, admin) = (&call.topic, &self.0.topic_admin);
        // The permit is held from the check of the lease to the reply. If the lease ends in
        // between, the next holder's steps for this topic wait behind this one, so this one cannot
        // reach a recreated topic. If the bundle moves, the shard refuses it.
        let mut _permit = None;
        if let Some(lease) = &call.lease {
            _permit = self.0.leased_calls.acquire(topic.as_str()).await;
            let checked = self.read_metadata(|view| leases::check(view, lease)).await;
            checked.map_err(|error| BrokerError::new(ErrorCode::MetadataError, error.reason()))?;
        }
        Ok(match &call.request {
            TopicRequest::Find { may_create } => {
                TopicReply::Partitions(admin.find(topic.clone(), *may_create).await?)
            }
            TopicRequest::Lookup => TopicReply::Partitions(admin.lookup(topic.clone()).await?),
            TopicRequest::Execute(op) => {
                TopicReply::Result(admin.execute(topic, op.clone()).await?)
            }
            TopicRequest::LastMessage => TopicReply::LastMessage(admin.last_message(topic).await?),
            TopicRequest::Stats => TopicReply::Stats {
                stats: self.load_stats(topic).await?,
                owner: self.id().to_owned(),
            },
            TopicRequest::IsInUse => {
                let stats = self.stats_if_loaded(topic).await.map_err(not_ready)?;
                TopicReply::IsInUse(stats.is_some_and(|stats| has_clients(&stats)))
            }
            TopicRequest::PublishTime(at) => {
                let read = AdminOp::Read(EntrySelector::At(*at));
                TopicReply::PublishTime(match admin.execute(topic, read).await {
                    // The statistics of a subscription matter most while it is stuck at such an entry.
                    Err(error) if error.code == ErrorCode::PersistenceError => None,
                    result => publish_time(result?),
                })
            }
            TopicRequest::Delete { force } => {
                admin.delete(topic.clone(), *force).await?;
                TopicReply::Result(AdminResult::Done)
            }
            TopicRequest::Publish(message) => {
                let position = admin.publish(topic.clone(), message.decode()?).await?;
                TopicReply::Result(AdminResult::Position(position))
            }
        })
    }

    async fn load_stats(&self, topic: &TopicName) -> Result<Box<DetailedTopicStats>, BrokerError> {
        for _ in 0..LOAD_ATTEMPTS_MAX {
            self.0.topic_admin.execute(topic, AdminOp::Open).await?;
            if let Some(stats) = self.stats_if_loaded(topic).await.map_err(not_ready)? {
                return Ok(stats);
            }
        }
        Err(not_ready(format!(
            "{topic} was unloaded while its stats were read; try again"
        )))
    }
}

/// An error that a later attempt may not have.
pub fn not_ready(reason: impl ToString) -> BrokerError {
    BrokerError::new(ErrorCode::ServiceNotReady, reason.to_string())
}

fn has_clients(DetailedTopicStats { stats, .. }: &DetailedTopicStats) -> bool {
    let mut subscriptions = stats.client_subscriptions();
    !stats.producers.is_empty()
        || stats.pending_admissions > 0
        || subscriptions.any(|subscription| !subscription.consumers.is_empty())
}

fn publish_time(read: AdminResult) -> Option<u64> {
    let AdminResult::Entry(Some(entry)) = read else {
        return None;
    };
    let headers = EntryHeaders::parse(&entry.body).ok()?;
    Some(peek(headers.metadata).ok()?.publish_time_ms)
}
