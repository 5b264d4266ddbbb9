//! Sends lookups, schema requests, deletions, admin operations and messages to topics on behalf of
//! HTTP handlers, using a session without a connection.

mod publish;

pub use publish::NewMessage;

use crate::context::BrokerContext;
use crate::registry::Mailbox;
use crate::threads::shard_inbox::ShardInbox;
use hulse_events::{
    AdminOp, AdminResult, BrokerError, ErrorCode, SchemaRequest, SessionEvent, ToTopic,
    TopicCommand, VersionedSchema, schema_owner,
};
use hulse_model::{Position, RequestId, SessionId, TopicName};
use hulse_shard::ShardInput;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

enum TopicResponse {
    /// The number of partitions, 0 if it is not partitioned.
    Topic(Result<u32, BrokerError>),
    /// The topic does not exist and should be created with this many partitions.
    NeedsAutoCreate(u32),
    Schema(Result<Option<VersionedSchema>, BrokerError>),
    Schemas(Result<Vec<VersionedSchema>, BrokerError>),
    Admin(Result<AdminResult, BrokerError>),
    LastMessage(LastMessage),
    /// An event for a producer of `publish`.
    Producer(SessionEvent),
}

/// The last message of a topic.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LastMessage {
    /// The entry's position, or (-1, -1) if the topic is empty.
    pub position: Position,
    /// Its index, if the entry is a batch.
    pub batch_index: Option<u32>,
}

/// The internal session through which HTTP handlers reach topics.
pub struct TopicAdminClient {
    broker: Arc<BrokerContext>,
    session: SessionId,
    pending: Mutex<PendingRequests>,
}

#[derive(Default)]
struct PendingRequests {
    last_id: RequestId,
    senders: BTreeMap<RequestId, oneshot::Sender<TopicResponse>>,
}

impl TopicAdminClient {
    /// Registers the session and spawns the task that dispatches its responses.
    pub fn start(broker: Arc<BrokerContext>) -> Arc<TopicAdminClient> {
        let (session, mailbox) = broker.registry.register_internal();
        let client = Arc::new(TopicAdminClient {
            broker,
            session,
            pending: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&client).dispatch_responses(mailbox));
        client
    }

    /// Returns the partition count of a topic that exists or, with `may_create`, can be
    /// auto-created.
    pub async fn find(&self, topic: TopicName, may_create: bool) -> Result<u32, BrokerError> {
        let command = |request_id| TopicCommand::FindTopic {
            request_id,
            may_create,
        };
        match self.request(topic.clone(), command).await {
            Some(TopicResponse::Topic(response)) => response,
            Some(TopicResponse::NeedsAutoCreate(partitions)) => {
                self.broker.auto_create_partitioned(topic, partitions).await
            }
            _ => Err(timeout_error()),
        }
    }

    /// Like `find` with auto-creation allowed, but does not create the topic.
    pub async fn lookup(&self, topic: TopicName) -> Result<u32, BrokerError> {
        let command = |request_id| TopicCommand::FindTopic {
            request_id,
            may_create: true,
        };
        match self.request(topic, command).await {
            Some(TopicResponse::Topic(response)) => response,
            Some(TopicResponse::NeedsAutoCreate(partitions)) => Ok(partitions),
            _ => Err(timeout_error()),
        }
    }

    /// Deletes a topic and its data. Requires `force` if it has producers or consumers.
    pub async fn delete(&self, topic: TopicName, force: bool) -> Result<(), BrokerError> {
        let command = |request_id| TopicCommand::DeleteTopic { request_id, force };
        match self.request(topic, command).await {
            Some(TopicResponse::Topic(response)) => response.map(drop),
            _ => Err(timeout_error()),
        }
    }

    /// Runs an admin operation on an existing topic.
    pub async fn execute(
        &self,
        topic: &TopicName,
        op: AdminOp,
    ) -> Result<AdminResult, BrokerError> {
        let op = Box::new(op);
        let command = |request_id| TopicCommand::Admin { request_id, op };
        match self.request(topic.clone(), command).await {
            Some(TopicResponse::Admin(result)) => result,
            _ => Err(timeout_error()),
        }
    }

    /// The last message of a topic that exists.
    pub async fn last_message(&self, topic: &TopicName) -> Result<LastMessage, BrokerError> {
        let op = Box::new(AdminOp::LastMessage);
        let command = |request_id| TopicCommand::Admin { request_id, op };
        match self.request(topic.clone(), command).await {
            Some(TopicResponse::LastMessage(last)) => Ok(last),
            Some(TopicResponse::Admin(Err(error))) => Err(error),
            _ => Err(timeout_error()),
        }
    }

    /// Sends a request to the schema registry.
    pub async fn schema(
        &self,
        topic: &TopicName,
        request: SchemaRequest,
    ) -> Result<Option<VersionedSchema>, BrokerError> {
        match self.request_schema(topic, request).await? {
            Some(TopicResponse::Schema(response)) => response,
            _ => Err(timeout_error()),
        }
    }

    /// All live versions of a topic's schema, oldest first.
    pub async fn schemas(&self, topic: &TopicName) -> Result<Vec<VersionedSchema>, BrokerError> {
        match self.request_schema(topic, SchemaRequest::All).await? {
            Some(TopicResponse::Schemas(response)) => response,
            _ => Err(timeout_error()),
        }
    }

    async fn request_schema(
        &self,
        topic: &TopicName,
        request: SchemaRequest,
    ) -> Result<Option<TopicResponse>, BrokerError> {
        let schema_topic = schema_owner(topic)
            .map_err(|error| BrokerError::new(ErrorCode::InvalidTopicName, error.to_string()))?;
        let command = |request_id| TopicCommand::Schema {
            request_id,
            request,
        };
        Ok(self.request(schema_topic, command).await)
    }

    async fn request(
        &self,
        topic: TopicName,
        command: impl FnOnce(RequestId) -> TopicCommand,
    ) -> Option<TopicResponse> {
        let request_id = self.next_id();
        self.request_with_id(request_id, topic, command(request_id))
            .await
    }

    fn next_id(&self) -> RequestId {
        let mut pending = self.lock();
        pending.last_id += 1;
        pending.last_id
    }

    async fn request_with_id(
        &self,
        request_id: RequestId,
        topic: TopicName,
        command: TopicCommand,
    ) -> Option<TopicResponse> {
        let (sender, receiver) = oneshot::channel();
        self.lock().senders.insert(request_id, sender);
        let round_trip = async {
            self.send(topic, command).await?;
            receiver.await.ok()
        };
        let response = timeout(RESPONSE_TIMEOUT, round_trip).await.ok().flatten();
        self.lock().senders.remove(&request_id);
        response
    }

    async fn send(&self, topic: TopicName, command: TopicCommand) -> Option<()> {
        let inbox = self.broker.inboxes.get(self.broker.shard_of(&topic))?;
        let bytes = match &command {
            TopicCommand::Publish(publish) => publish.entry.len(),
            _ => 0,
        };
        let command = ToTopic {
            topic,
            session: self.session,
            command,
        };
        let credit = inbox
            .shares()
            .own()
            .credit(ShardInbox::cost(1, bytes))
            .await
            .ok()?;
        inbox
            .submit(vec![ShardInput::Command(command)], credit)
            .ok()
    }

    async fn dispatch_responses(self: Arc<Self>, mut mailbox: Mailbox) {
        while let Some(batch) = mailbox.recv().await {
            for event in batch.events {
                let (request_id, response) = match event {
                    SessionEvent::TopicFound {
                        request_id,
                        partitions,
                        ..
                    } => (request_id, TopicResponse::Topic(Ok(partitions))),
                    SessionEvent::TopicNeedsCreation {
                        request_id,
                        partitions,
                    } => (request_id, TopicResponse::NeedsAutoCreate(partitions)),
                    SessionEvent::TopicDeleted { request_id } => {
                        (request_id, TopicResponse::Topic(Ok(0)))
                    }
                    SessionEvent::TopicRejected { request_id, error } => {
                        (request_id, TopicResponse::Topic(Err(error)))
                    }
                    SessionEvent::Schema { request_id, result } => {
                        (request_id, TopicResponse::Schema(result))
                    }
                    SessionEvent::Schemas { request_id, result } => {
                        (request_id, TopicResponse::Schemas(result))
                    }
                    SessionEvent::AdminDone { request_id, result } => {
                        (request_id, TopicResponse::Admin(result))
                    }
                    SessionEvent::Unsubscribed { request_id, .. }
                    | SessionEvent::SeekDone { request_id, .. } => {
                        (request_id, TopicResponse::Admin(Ok(AdminResult::Done)))
                    }
                    SessionEvent::AckDone {
                        request_id, error, ..
                    } => {
                        let result = error.map_or(Ok(AdminResult::Done), Err);
                        (request_id, TopicResponse::Admin(result))
                    }
                    SessionEvent::RequestRejected { request_id, error } => {
                        (request_id, TopicResponse::Admin(Err(error)))
                    }
                    SessionEvent::LastMessageId {
                        request_id,
                        position,
                        batch_index,
                        ..
                    } => {
                        let last = LastMessage {
                            position,
                            batch_index,
                        };
                        (request_id, TopicResponse::LastMessage(last))
                    }
                    SessionEvent::CheckLiveness { topic, token } => {
                        let (client, alive) =
                            (Arc::clone(&self), TopicCommand::ConnectionAlive { token });
                        tokio::spawn(async move { client.send(topic, alive).await });
                        continue;
                    }
                    event => match publish::producer_of(&event) {
                        Some(id) => (id, TopicResponse::Producer(event)),
                        None => continue,
                    },
                };
                if let Some(sender) = self.lock().senders.remove(&request_id) {
                    drop(sender.send(response));
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, PendingRequests> {
        // Nothing that can panic runs under this lock.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn timeout_error() -> BrokerError {
    let text = "the topic did not respond in time; try again";
    BrokerError::new(ErrorCode::ServiceNotReady, text)
}
