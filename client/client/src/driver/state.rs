//! The driver's state apart from its sockets. It does no I/O and is told the time.

use super::DriverHandle;
use super::consumers::Consumers;
use super::producers::Producers;
use super::watches::{Changes, Watches};
use crate::message_id::Origin;
use crate::{Error, Result};
use hulse_model::{ConsumerId, Instant, Now, RequestId};
use hulse_pulsar_wire::client::{ClientEvent, ClusterId, Handle, Pool, Route};
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

type Continuation = Box<dyn FnOnce(&mut State, Result<Cmd>) + Send>;

pub(crate) struct State {
    pub(super) pool: Pool,
    pub(super) now: Now,
    pub(super) producers: Producers,
    pub(super) consumers: Consumers,
    pub(super) watches: Watches,
    calls: BTreeMap<u64, Continuation>,
    last_token: u64,
    end: Arc<OnceLock<Error>>,
    client: u32,
}

impl State {
    pub(super) fn new(pool: Pool, handle: &DriverHandle) -> State {
        State {
            pool,
            now: Now::default(),
            producers: Producers::default(),
            consumers: Consumers::default(),
            watches: Watches::default(),
            calls: BTreeMap::new(),
            last_token: 0,
            end: handle.end.clone(),
            client: handle.id,
        }
    }

    /// Ends the driver after this round. Whatever is still open fails with `error`.
    pub fn stop(&mut self, error: Error) {
        let _ = self.end.set(error);
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.end.get().is_some()
    }

    pub fn cluster(&self) -> ClusterId {
        self.pool.cluster()
    }

    pub(super) fn migrate(&mut self, handle: Handle, to: ClusterId) {
        if let Handle::Consumer(id) = handle {
            self.consumers.note_drained(id);
        }
        self.pool.migrate(handle, to);
    }

    pub(super) fn next_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }

    /// Sends a request, and passes its response to `then`.
    pub fn call(
        &mut self,
        consumer: Option<ConsumerId>,
        build: impl FnOnce(Option<RequestId>) -> Cmd,
        then: impl FnOnce(&mut State, Result<Cmd>) + Send + 'static,
    ) {
        let token = self.next_token();
        match (self.pool).call(self.now, consumer, token, |id| build(Some(id))) {
            Ok(()) => drop(self.calls.insert(token, Box::new(then))),
            Err(error) => then(self, Err(Error::from_core(error))),
        }
    }

    /// Like `call`, to the broker that a lookup named, or else to the service URL.
    pub fn call_broker(
        &mut self,
        route: Option<Route>,
        build: impl FnOnce(Option<RequestId>) -> Cmd,
        then: impl FnOnce(&mut State, Result<Cmd>) + Send + 'static,
    ) {
        let Some(route) = route else {
            return self.call(None, build, then);
        };
        let token = self.next_token();
        match (self.pool).call_broker(self.now, route, token, |id| build(Some(id))) {
            Ok(()) => drop(self.calls.insert(token, Box::new(then))),
            Err(error) => then(self, Err(Error::from_core(error))),
        }
    }

    pub(super) fn handle_event(&mut self, event: ClientEvent) {
        use ClientEvent as Event;
        match event {
            Event::Message(entry) => {
                self.handle_entry(entry.consumer_id, entry.id.position, Some(entry));
            }
            Event::Sent {
                producer_id,
                token,
                position,
                ..
            } => {
                let origin = Origin {
                    client: self.client,
                    cluster: self.pool.cluster_of(Handle::Producer(producer_id)),
                };
                (self.producers).complete(producer_id, token, Ok((position, origin)));
            }
            Event::SendFailed {
                producer_id,
                token,
                error,
            } => (self.producers).complete(producer_id, token, Err(Error::from_core(error))),
            Event::ProducerCreated {
                producer_id,
                name,
                last_sequence_id,
            } => self.handle_producer_created(producer_id, name, last_sequence_id),
            Event::ProducerReopened { producer_id } => self.update_registration(producer_id),
            Event::ProducerBlocked { producer_id, error } => {
                let cause = Error::from_core(error.clone());
                self.producers.set_blocked(producer_id, cause);
                self.producers.warn(producer_id, |topic| {
                    format!("publishing to {topic} is blocked: {error}; waiting until that ends")
                });
            }
            Event::ProducerRetrying { producer_id, error } => {
                self.handle_producer_rejected(producer_id, error);
            }
            Event::ProducerFailed { producer_id, error } => {
                self.producers.fail(producer_id, Error::from_core(error));
            }
            Event::ProducerClosed { producer_id } => self.producers.remove(producer_id),
            Event::Subscribed {
                consumer_id,
                incarnation,
            } => self.handle_subscribed(consumer_id, incarnation),
            Event::ConsumerRetrying { consumer_id, error } => {
                self.consumers.warn(consumer_id, &error);
            }
            Event::SubscribeFailed { consumer_id, error } => {
                self.handle_subscribe_failed(consumer_id, Error::from_core(error));
            }
            Event::ConsumerClosed { consumer_id } => self.consumers.remove(consumer_id, None),
            Event::Unreadable {
                consumer_id,
                position,
                problem,
            } => {
                tracing::warn!("skipped the unreadable entry at {position}: {problem}");
                self.handle_entry(consumer_id, position, None);
            }
            Event::AckConfirmed { token, error, .. } => {
                self.handle_ack_receipt(token, error.map(Error::from_core));
            }
            Event::Response { token, result } => {
                if let Some(then) = self.calls.remove(&token) {
                    then(self, result.map(|it| *it).map_err(Error::from_core));
                }
            }
            Event::OutdatedEntry { consumer_id } => self.handle_outdated_entry(consumer_id),
            Event::ConsumerDetached { consumer_id } => self.handle_detached(consumer_id),
            Event::ActiveConsumerChanged {
                consumer_id,
                is_active,
            } => self.handle_active_change(consumer_id, is_active),
            Event::ReachedEndOfTopic { consumer_id } => self.handle_end_of_topic(consumer_id),
            Event::Moved(Handle::Consumer(id)) => self.handle_moved(id),
            Event::TopicsChanged {
                watcher_id,
                created,
                deleted,
            } => {
                let is_incomplete = false;
                self.watches.report(
                    watcher_id,
                    Changes {
                        created,
                        deleted,
                        is_incomplete,
                    },
                );
            }
            Event::Moved(Handle::Producer(_))
            | Event::TopicMigrated { .. }
            | Event::Ready { .. }
            | Event::Disconnected => {}
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.pool.next_deadline(),
            self.producers.next_deadline(),
            self.consumers.next_deadline(),
        ])
    }

    pub(super) fn handle_deadlines(&mut self) {
        self.pool.handle_timeout(self.now);
        self.expire_sends();
        self.handle_consumer_deadlines();
    }
}

/// The state is also dropped when the runtime ends.
impl Drop for State {
    fn drop(&mut self) {
        let error = self.end.get_or_init(|| Error::closed("client"));
        self.producers.fail_all(error);
        self.consumers.fail_all(error);
    }
}
