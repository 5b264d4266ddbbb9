//! The topic is in another cluster now. Who publishes is sent there at once, who consumes when everything that is here is
//! acknowledged. Nothing of the topic changes by that: if it comes back, it is as it was.

use crate::Topic;
use crate::admission_queue::{AdmissionRequest, PendingAdmission, WaitsFor};
use crate::context::{ClientKey, Context};
use crate::phase::Phase;
use crate::subscription::{Subscription, TopicView};
use hulse_events::{AddConsumer, ErrorCode, InitialPosition, MigratedClient, SessionEvent};
use hulse_model::SessionId;

impl Topic {
    /// Whether a missing topic is made on use: not here, if it belongs there.
    pub(crate) fn allows_auto_creation(&self) -> bool {
        self.settings.auto_create_topics && self.settings.migrated_to.is_none()
    }

    /// Says where the topic is, if it is not here.
    pub(crate) fn notify_migrated(
        &self,
        session: SessionId,
        client: MigratedClient,
        ctx: &mut Context<'_>,
    ) {
        if let Some(to) = self.settings.migrated_to.clone() {
            ctx.send_event(session, SessionEvent::Migrated { client, to });
        }
    }

    /// Who publishes goes when what he has published is answered; who waits to publish, at once.
    pub(crate) fn redirect_producers(&mut self, ctx: &mut Context<'_>) {
        if self.settings.migrated_to.is_none() {
            return;
        }
        let candidate = self.producers.exclusive.take_candidate(|_| true);
        let is_producer =
            |pending: &PendingAdmission| matches!(pending.request, AdmissionRequest::Producer(_));
        let waiting = self.admission_queue.take(is_producer);
        for pending in candidate.into_iter().chain(waiting) {
            self.redirect(pending, ctx);
        }
        self.disconnect_producers_gracefully(ctx);
    }

    /// Consumers of subscriptions that have nothing left here.
    pub(crate) fn redirect_caught_up_consumers(&mut self, ctx: &mut Context<'_>) {
        // What is on its way to the log is theirs too.
        let is_settled = self.phase == Phase::Ready && self.producers.pending_appends.is_empty();
        if self.settings.migrated_to.is_none() || !is_settled {
            return;
        }
        let view = self.view();
        let caught_up = self.subscriptions.values();
        let caught_up = caught_up.filter(|subscription| subscription.is_caught_up(&view));
        let client_keys: Vec<ClientKey> = caught_up
            .flat_map(|subscription| {
                subscription
                    .consumers
                    .iter()
                    .map(|consumer| consumer.client_key)
            })
            .collect();
        for (session, consumer_id) in client_keys.iter().copied() {
            self.notify_migrated(session, MigratedClient::Consumer(consumer_id), ctx);
            ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
        }
        self.remove_consumers(&client_keys, ctx);
    }

    /// The topic was never here: who wants to use it is sent on. Who looks after it is told that it is missing.
    pub(crate) fn redirect_pending_admissions(&mut self, ctx: &mut Context<'_>) {
        if self.settings.migrated_to.is_none() {
            return;
        }
        let is_client =
            |pending: &PendingAdmission| !matches!(pending.request, AdmissionRequest::Admin { .. });
        for pending in self.admission_queue.take(is_client) {
            self.redirect(pending, ctx);
        }
    }

    /// `Expectation:` Pulsar leaves the request without an answer, and the clients of Java and Go then wait for it until it
    /// times out. An error after which they try again makes them go at once.
    pub(crate) fn redirect(&self, pending: PendingAdmission, ctx: &mut Context<'_>) {
        if let Some(request_id) = pending.request_id() {
            self.notify_migrated(pending.session, MigratedClient::Pending(request_id), ctx);
        }
        let text = format!("Topic {} was already migrated", self.name);
        pending.reject(ErrorCode::ServiceNotReady, &text, ctx);
    }

    pub(crate) fn redirect_consumer(
        &self,
        session: SessionId,
        add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        let pending = PendingAdmission {
            session,
            request: AdmissionRequest::Consumer(add),
            waits_for: WaitsFor::Log,
        };
        self.redirect(pending, ctx);
    }

    /// Whether a subscription would be made here only to find that everything new is elsewhere.
    pub(crate) fn should_redirect_new_subscription(&self, add: &AddConsumer) -> bool {
        let is_new = !self.subscriptions.contains_key(add.subscription.as_str());
        let wants_new = add.durable
            && add.initial_position == InitialPosition::Latest
            && add.start_rollback_seconds.is_none();
        self.settings.migrated_to.is_some() && is_new && (wants_new || self.entry_ranges.is_empty())
    }

    /// Whether a consumer of that subscription would find nothing here, and more elsewhere.
    pub(crate) fn should_redirect_subscription(&self, subscription: &str) -> bool {
        let found = self.subscriptions.get(subscription);
        self.settings.migrated_to.is_some()
            && self.producers.pending_appends.is_empty()
            && found.is_some_and(|found| found.is_caught_up(&self.view()))
    }
}

impl Subscription {
    /// Everything is acknowledged, and that is on disk.
    fn is_caught_up(&self, view: &TopicView<'_>) -> bool {
        let is_quiet = self.is_ready() && self.seek.is_none() && self.deletion.is_none();
        let is_saved = !self.cursor.is_dirty() && !self.persistence.is_in_flight();
        is_quiet && is_saved && self.cursor.backlog(view.entry_ranges) == 0
    }
}
