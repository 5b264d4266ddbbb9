//! Execution of session effects.

use super::{Connection, authentication};
use crate::membership::answer_lookup;
use hulse_events::{SessionEvent, ToSession};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use hulse_session::SessionEffect;
use std::sync::Arc;

impl Connection {
    /// Applies and clears the session's pending effects.
    pub(super) fn apply_effects(&mut self) {
        for effect in self.effects.drain(..) {
            match effect {
                SessionEffect::SendFrame(frame) => {
                    if let BrokerCommand::Other(command) = &frame.command {
                        let now = || self.broker.now().instant;
                        self.broker.refusals.observe(command, self.peer, now);
                    }
                    self.outbox.push(frame);
                }
                SessionEffect::Command(message) => {
                    self.commands
                        .add(&self.broker, self.session.role(), message)
                }
                SessionEffect::Authenticate(request) => {
                    let name = self.socket.certificate_name();
                    self.authenticating = Some(authentication::start(&self.broker, request, name));
                }
                SessionEffect::FindOwner(request) => {
                    let (broker, session) = (Arc::clone(&self.broker), self.id);
                    tokio::spawn(async move {
                        let cluster = broker.cluster.as_ref();
                        let cluster = cluster.expect("Invariant: only a cluster's sessions ask");
                        let event = answer_lookup(cluster, request).await;
                        let message = ToSession { session, event };
                        broker.registry.dispatch(std::iter::once(message));
                    });
                }
                SessionEffect::ListTopics(list_request) => {
                    // The response arrives through the mailbox.
                    let (broker, id) = (Arc::clone(&self.broker), self.id);
                    let request = broker.resources.prepare_topic_list(id, list_request);
                    tokio::spawn(async move {
                        broker.resources.send_topic_list(&broker, id, request).await;
                    });
                }
                SessionEffect::CreatePartitionedTopic {
                    request_id,
                    topic,
                    partitions,
                } => {
                    let (broker, session) = (Arc::clone(&self.broker), self.id);
                    tokio::spawn(async move {
                        let created = broker.auto_create_partitioned(topic, partitions).await;
                        let message = match created {
                            Ok(partitions) => SessionEvent::TopicFound {
                                request_id,
                                partitions,
                                incarnation: 0,
                            },
                            Err(error) => SessionEvent::TopicRejected { request_id, error },
                        };
                        let message = ToSession {
                            session,
                            event: message,
                        };
                        broker.registry.dispatch(std::iter::once(message));
                    });
                }
                SessionEffect::Warn(topic, warning) => {
                    let now = self.broker.now();
                    self.broker.warnings.raise(&topic, *warning, now);
                }
                SessionEffect::EndWatch { watcher_id } => {
                    self.broker
                        .resources
                        .watchers
                        .close_watcher(self.id, watcher_id);
                }
                SessionEffect::JoinGroup {
                    consumer_id,
                    topic,
                    subscription,
                } => {
                    let (id, now) = ((self.id, consumer_id), self.broker.now().wall);
                    if let Err(error) =
                        (self.broker.consumer_groups).join(id, &topic, &subscription, now)
                    {
                        let event = hulse_events::SessionEvent::NotRanked { consumer_id, error };
                        let session = self.id;
                        (self.broker.registry)
                            .dispatch([hulse_events::ToSession { session, event }].into_iter());
                    }
                }
                SessionEffect::LeaveGroup { consumer_id } => {
                    (self.broker.consumer_groups).leave(self.id, Some(consumer_id));
                }
                SessionEffect::WakeAt(instant) => self.wake_at = Some(instant),
                SessionEffect::PauseReading => self.reading_paused = true,
                SessionEffect::ResumeReading => self.reading_paused = false,
                SessionEffect::Close { reason } => self.closing = Some(reason),
            }
        }
    }
}
