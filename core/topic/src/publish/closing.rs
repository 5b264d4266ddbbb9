//! Closing producers. A producer gets the responses to its pending publishes before it is closed,
//! unless it is disconnected and has to resend them.

use super::Publisher;
use super::inbound::RelayKind;
use crate::admission_queue::reject_closed_producer;
use crate::context::{ClientKey, Context};
use crate::lifecycle::migration::notify_migrated;
use hulse_events::{MigratedClient, SessionEvent};
use hulse_model::{Instant, RequestId};

impl Publisher {
    /// Handles CLOSE_PRODUCER. Returns whether the producer is closed and must be removed.
    pub(crate) fn request_close(
        &mut self,
        client_key: ClientKey,
        request_id: RequestId,
        ctx: &mut Context<'_>,
    ) -> bool {
        let waiting = ctx.admissions.take_producer(client_key);
        let candidate = self.drop_candidate(|other| other == client_key, ctx);
        for pending in waiting.into_iter().chain(candidate) {
            reject_closed_producer(pending, ctx);
        }
        let is_drained = match self.producers.get_mut(client_key) {
            // A repeated request is confirmed immediately, the first once the publishes complete.
            Some(producer) if producer.pending > 0 && producer.close_request.is_none() => {
                producer.close_request = Some(request_id);
                return false;
            }
            Some(producer) => {
                producer.close_request.get_or_insert(request_id);
                producer.pending == 0
            }
            None => true,
        };
        let (session, producer_id) = client_key;
        ctx.send_event(
            session,
            SessionEvent::ProducerClosed {
                request_id,
                producer_id,
            },
        );
        is_drained
    }

    /// Whether its client has asked to close this producer.
    pub(crate) fn is_closed_by_client(&self, client_key: ClientKey) -> bool {
        self.producers
            .get(client_key)
            .is_some_and(|it| it.close_request.is_some())
    }

    /// Marks a producer to be closed once its pending publishes complete.
    pub(crate) fn begin_disconnect(&mut self, client_key: ClientKey) {
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.is_disconnecting = true;
        }
    }

    /// From now on, producers that the broker closes are told that the topic is being unloaded.
    pub(crate) fn begin_unload(&mut self) {
        self.is_unloading = true;
    }

    /// The producers that did not declare encryption.
    pub(crate) fn unencrypted_producers(&self) -> Vec<ClientKey> {
        let unencrypted = (self.producers.iter())
            .filter(|producer| !producer.encrypted && producer.replicator.is_none());
        unencrypted.map(|producer| producer.client_key).collect()
    }

    /// The producers that translate schema versions.
    pub(crate) fn link_producers(&self) -> Vec<ClientKey> {
        let links = self
            .producers
            .iter()
            .filter(|producer| producer.relay.is_some());
        links.map(|producer| producer.client_key).collect()
    }

    /// The producers that relay no entries of another site.
    pub(crate) fn local_producers(&self) -> Vec<ClientKey> {
        let local = self
            .producers
            .iter()
            .filter(|it| it.replicator.is_none() && it.relay_kind() != Some(RelayKind::Puller));
        local.map(|producer| producer.client_key).collect()
    }

    /// The producers without pending publishes.
    pub(crate) fn idle_producers(&self) -> Vec<ClientKey> {
        let idle = self
            .producers
            .iter()
            .filter(|producer| producer.pending == 0);
        idle.map(|producer| producer.client_key).collect()
    }

    /// Notifies a producer that is being closed by the client, the broker or a shutdown, once it
    /// has no pending publishes. Returns whether it must now be removed.
    pub(crate) fn close_if_drained(
        &mut self,
        client_key: ClientKey,
        ctx: &mut Context<'_>,
    ) -> bool {
        let Some(producer) = self
            .producers
            .get(client_key)
            .filter(|producer| producer.pending == 0)
        else {
            return false;
        };
        let (session, producer_id) = client_key;
        match producer.close_request {
            Some(request_id) => ctx.send_event(
                session,
                SessionEvent::ProducerClosed {
                    request_id,
                    producer_id,
                },
            ),
            None if ctx.config.is_shutting_down || producer.is_disconnecting => {
                notify_migrated(session, MigratedClient::Producer(producer_id), ctx);
                ctx.send_event(
                    session,
                    match self.is_unloading {
                        false => SessionEvent::CloseProducer { producer_id },
                        true => SessionEvent::UnloadedProducer { producer_id },
                    },
                );
            }
            None => return false,
        }
        true
    }

    /// Drops all pending publishes and closes all producers, which then look the topic up again.
    pub(crate) fn disconnect_producers(&mut self, ctx: &mut Context<'_>) {
        self.drop_throttled(ctx);
        for append in self.producers.pending_appends.iter_mut() {
            if let Some((session, producer_id)) = append.client_key.take() {
                ctx.send_event(session, SessionEvent::Dropped { producer_id });
            }
        }
        for client_key in self.producer_keys() {
            let Some(producer) = self.producers.remove(client_key) else {
                continue;
            };
            self.deduplication
                .on_producer_removed(&producer.name, ctx.now.instant);
            let (session, producer_id) = client_key;
            match producer.close_request {
                Some(request_id) => ctx.send_event(
                    session,
                    SessionEvent::ProducerClosed {
                        request_id,
                        producer_id,
                    },
                ),
                None => ctx.send_event(session, SessionEvent::CloseProducer { producer_id }),
            }
        }
        self.clear_exclusive_owner();
    }

    /// Removes a producer and returns its name.
    pub(crate) fn remove_producer(
        &mut self,
        client_key: ClientKey,
        now: Instant,
    ) -> Option<String> {
        let producer = self.producers.remove(client_key)?;
        self.deduplication.on_producer_removed(&producer.name, now);
        self.release_exclusive(client_key);
        Some(producer.name)
    }
}
