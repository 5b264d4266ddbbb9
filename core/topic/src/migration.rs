//! Topic migration to another cluster. Producers are redirected immediately, consumers once their
//! backlog is acknowledged. The topic's data is unchanged, so the migration can be reverted.

use crate::Topic;
use crate::admission_queue::{AdmissionRequest, PendingAdmission, WaitsFor};
use crate::context::{ClientKey, Context};
use crate::phase::Phase;
use crate::subscription::{Subscription, TopicView};
use hulse_events::{AddConsumer, ErrorCode, InitialPosition, MigratedClient, SessionEvent};
use hulse_model::SessionId;

impl Topic {
    /// Whether a missing topic is created on use. A migrated topic is not.
    pub(crate) fn allows_auto_creation(&self) -> bool {
        self.settings.auto_create_topics && self.settings.migrated_to.is_none()
    }

    /// Sends the new cluster's address if the topic has migrated.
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

    /// Redirects connected producers once their publishes complete, and pending producers
    /// immediately.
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

    /// Redirects the consumers of subscriptions without a backlog.
    pub(crate) fn redirect_caught_up_consumers(&mut self, ctx: &mut Context<'_>) {
        // Appends in flight will add to the backlog.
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

    /// Redirects pending clients of a topic that does not exist here. Admin operations fail with
    /// "not found" instead.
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

    /// `Expectation:` Pulsar leaves the request unanswered, and the Java and Go clients wait until
    /// it times out. A retriable error makes them move immediately.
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

    /// Whether the topic has migrated and the new subscription would have nothing to read here.
    pub(crate) fn should_redirect_new_subscription(&self, add: &AddConsumer) -> bool {
        let is_new = !self.subscriptions.contains_key(add.subscription.as_str());
        let wants_new = add.durable
            && add.initial_position == InitialPosition::Latest
            && add.start_rollback_seconds.is_none();
        self.settings.migrated_to.is_some() && is_new && (wants_new || self.entry_ranges.is_empty())
    }

    /// Whether the topic has migrated and the subscription has nothing left to read here.
    pub(crate) fn should_redirect_subscription(&self, subscription: &str) -> bool {
        let found = self.subscriptions.get(subscription);
        self.settings.migrated_to.is_some()
            && self.producers.pending_appends.is_empty()
            && found.is_some_and(|found| found.is_caught_up(&self.view()))
    }
}

impl Subscription {
    /// Whether everything is acknowledged and the cursor is persisted.
    fn is_caught_up(&self, view: &TopicView<'_>) -> bool {
        let is_quiet = self.is_ready() && self.seek.is_none() && self.deletion.is_none();
        let is_saved = !self.cursor.is_dirty() && !self.persistence.is_in_flight();
        is_quiet && is_saved && self.cursor.backlog(view.entry_ranges) == 0
    }
}
