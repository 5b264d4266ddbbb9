//! Publishes a shard's dead letters to topics on other brokers, as an ordinary client.
//!
//! Each target topic has one connection while it is in use. After any failure the connection is
//! dropped and its producers are rejected; the source topics keep the messages and try again. The
//! queues are bounded by the shard's limits on dead letters in flight.

use crate::handle::{Assign, ClusterHandle, Route, Target, Urls};
use crate::threads::shard_inbox::ShardInbox;
use hulse_connection::{Connection, ConnectionSettings};
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToTopic, TopicCommand};
use hulse_model::{ProducerId, TopicName};
use hulse_pulsar_wire::client::{ClientEvent, ClientRequest, CreateProducer, EncodedEntry};
use hulse_pulsar_wire::proto::ServerError;
use hulse_session::DEAD_LETTER_PRODUCER_PROPERTY;
use hulse_shard::ShardInput;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};

/// A connection is dropped when it has been idle or without a response for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How to connect to the brokers of the cluster.
#[derive(Clone)]
pub(crate) struct Peers {
    pub own_urls: Urls,
    pub needs_tls: bool,
    pub connector: hulse_util::tls::Connector,
    pub credentials: hulse_util::credentials::Credentials,
}

/// Starts the task that takes one shard's `remote_dead_letters`.
pub(crate) fn start(
    cluster: ClusterHandle,
    peers: Peers,
    inbox: Arc<ShardInbox>,
) -> UnboundedSender<ToTopic> {
    let (sender, mut commands) = unbounded_channel::<ToTopic>();
    tokio::spawn(async move {
        let mut targets: BTreeMap<TopicName, UnboundedSender<TopicCommand>> = BTreeMap::new();
        while let Some(ToTopic { topic, command, .. }) = commands.recv().await {
            let unsent = match targets.get(&topic) {
                Some(target) => target.send(command).err().map(|error| error.0),
                None => Some(command),
            };
            // Any other command belongs to a producer that was rejected when its connection ended.
            let Some(command @ TopicCommand::AddProducer(_)) = unsent else {
                continue;
            };
            let (target, commands) = unbounded_channel();
            drop(target.send(command));
            targets.retain(|_, target| !target.is_closed());
            targets.insert(topic.clone(), target);
            let forwarder = Forwarder {
                topic,
                commands,
                inbox: Arc::clone(&inbox),
                producers: BTreeSet::new(),
            };
            tokio::spawn(forwarder.run(cluster.clone(), peers.clone()));
        }
    });
    sender
}

/// The producers of one target topic.
struct Forwarder {
    topic: TopicName,
    commands: UnboundedReceiver<TopicCommand>,
    inbox: Arc<ShardInbox>,
    producers: BTreeSet<ProducerId>,
}

impl Forwarder {
    async fn run(mut self, cluster: ClusterHandle, peers: Peers) {
        let reason = match self.forward(&cluster, &peers).await {
            Ok(()) => return,
            Err(error) => error.to_string(),
        };
        self.commands.close();
        while let Some(command) = self.commands.recv().await {
            if let TopicCommand::AddProducer(add) = command {
                self.producers.insert(add.producer_id);
            }
        }
        for &producer_id in &self.producers {
            self.reject(producer_id, &reason);
        }
    }

    /// Returns `Ok` when the broker stops.
    async fn forward(
        &mut self,
        cluster: &ClusterHandle,
        peers: &Peers,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let urls = match cluster
            .lookup(Target::Topic(self.topic.clone()), Assign::Yes)
            .await?
        {
            Route::Local => peers.own_urls.clone(),
            Route::Owner(broker) | Route::Redirect { broker, .. } => Urls::binary_of(&broker),
            Route::PeerCluster(_) | Route::Unowned => {
                return Err("no broker of this cluster serves the topic".into());
            }
        };
        let url = urls.select(peers.needs_tls);
        let url = url.ok_or("its broker has no TLS port, but brokerClientTlsEnabled is set")?;
        let settings = ConnectionSettings {
            named: None,
            pending_sends_max: usize::MAX,
            tls: peers.connector.clone(),
            credentials: peers.credentials.clone(),
        };
        let mut connection = Connection::open_with_settings(url, settings).await?;
        // The first producer may follow redirects, which needs the connection to itself.
        let mut has_found_owner = false;
        let mut deadline = Instant::now() + SILENCE_MAX;
        loop {
            let takes_commands = has_found_owner || self.producers.is_empty();
            tokio::select! {
                biased;
                event = connection.next() => match event? {
                    ClientEvent::Ready { .. } => {}
                    ClientEvent::Disconnected | ClientEvent::ProducerRetrying { .. } if !has_found_owner => {}
                    event => {
                        has_found_owner |= matches!(event, ClientEvent::ProducerCreated { .. });
                        deadline = Instant::now() + SILENCE_MAX;
                        self.handle_event(event)?;
                    }
                },
                command = self.commands.recv(), if takes_commands => {
                    let Some(command) = command else { return Ok(()) };
                    if self.producers.is_empty() || matches!(command, TopicCommand::Publish(_)) {
                        deadline = Instant::now() + SILENCE_MAX;
                    }
                    connection.request(self.request_for(command));
                }
                () = sleep_until(deadline) => return Err("its broker did not respond in time".into()),
            }
        }
    }

    fn request_for(&mut self, command: TopicCommand) -> ClientRequest {
        match command {
            TopicCommand::AddProducer(add) => {
                self.producers.insert(add.producer_id);
                ClientRequest::CreateProducer(CreateProducer {
                    producer_id: add.producer_id,
                    topic: self.topic.to_string(),
                    name: add.name,
                    properties: vec![(
                        DEAD_LETTER_PRODUCER_PROPERTY.to_owned(),
                        (!add.is_redrive).to_string(),
                    )],
                    initial_subscription: add.initial_subscription,
                    ..CreateProducer::default()
                })
            }
            TopicCommand::Publish(publish) => ClientRequest::SendEntry {
                producer_id: publish.producer_id,
                token: 0,
                entry: EncodedEntry {
                    sequence_id: publish.sequence_id,
                    messages: publish.messages,
                    bytes: publish.entry,
                    ..EncodedEntry::default()
                },
            },
            TopicCommand::CloseProducer { producer_id, .. } => {
                self.producers.remove(&producer_id);
                ClientRequest::CloseProducer(producer_id)
            }
            other => unreachable!("{other:?} from a dead-letter producer"),
        }
    }

    fn handle_event(&self, event: ClientEvent) -> Result<(), String> {
        match event {
            ClientEvent::ProducerCreated {
                producer_id,
                name,
                last_sequence_id,
            } => {
                self.reply(SessionEvent::ProducerReady {
                    request_id: producer_id,
                    producer_id,
                    name,
                    last_sequence_id,
                    topic_epoch: None,
                    ready: true,
                });
            }
            ClientEvent::ProducerReopened { producer_id } => {
                self.reply(SessionEvent::ProducerReady {
                    request_id: producer_id,
                    producer_id,
                    name: String::new(),
                    last_sequence_id: -1,
                    topic_epoch: None,
                    ready: true,
                });
            }
            ClientEvent::Sent {
                producer_id,
                sequence_id,
                position,
                ..
            } => {
                self.reply(SessionEvent::Stored {
                    producer_id,
                    sequence_id,
                    highest_sequence_id: None,
                    position,
                });
            }
            ClientEvent::SendFailed {
                producer_id, error, ..
            } => {
                let code = match error.code {
                    Some(ServerError::NotAllowedError) => ErrorCode::NotAllowedError,
                    Some(ServerError::MetadataError) => ErrorCode::MetadataError,
                    _ => ErrorCode::ServiceNotReady,
                };
                // The producer takes it for the oldest of its entries.
                self.reply(SessionEvent::NotStored {
                    producer_id,
                    sequence_id: 0,
                    highest_sequence_id: None,
                    error: BrokerError::new(code, error.message),
                });
            }
            ClientEvent::ProducerFailed { error, .. }
            | ClientEvent::ProducerBlocked { error, .. }
            | ClientEvent::ProducerRetrying { error, .. } => return Err(error.message),
            ClientEvent::Disconnected => return Err("the connection to its broker was lost".into()),
            _ => {}
        }
        Ok(())
    }

    fn reject(&self, producer_id: ProducerId, reason: &str) {
        self.reply(SessionEvent::ProducerRejected {
            request_id: producer_id,
            producer_id,
            error: BrokerError::new(ErrorCode::ServiceNotReady, reason),
        });
    }

    fn reply(&self, event: SessionEvent) {
        self.inbox.push([ShardInput::DeadLetterEvent(event)]);
    }
}
