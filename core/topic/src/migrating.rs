//! The topic is in another cluster now. Who publishes is sent there at once, who consumes when everything that is here is
//! acknowledged. Nothing of the topic changes by that: if it comes back, it is as it was.

use crate::Topic;
use crate::newcomers::{Newcomer, WaitsFor, Wish};
use crate::phase::Phase;
use crate::subscription::{Subscription, View};
use crate::turn::{Seat, Turn};
use hulse_events::{AddConsumer, InitialPosition, Migrant, RefusalCode, SessionLetter};
use hulse_model::SessionId;

impl Topic {
    /// Whether a missing topic is made on use: not here, if it belongs there.
    pub(crate) fn makes_topics(&self) -> bool {
        self.settings.auto_create_topics && self.settings.migrated_to.is_none()
    }

    /// Says where the topic is, if it is not here.
    pub(crate) fn tell_migrated(&self, session: SessionId, whom: Migrant, turn: &mut Turn<'_>) {
        if let Some(to) = self.settings.migrated_to.clone() {
            turn.tell(session, SessionLetter::Migrated { whom, to });
        }
    }

    /// Who publishes goes when what he has published is answered; who waits to publish, at once.
    pub(crate) fn send_producers_on(&mut self, turn: &mut Turn<'_>) {
        if self.settings.migrated_to.is_none() {
            return;
        }
        let candidate = self.producers.exclusive.take_candidate(|_| true);
        let is_producer = |newcomer: &Newcomer| matches!(newcomer.wish, Wish::Producer(_));
        let waiting = self.newcomers.take(is_producer);
        for newcomer in candidate.into_iter().chain(waiting) {
            self.send_on(newcomer, turn);
        }
        self.dismiss_producers(turn);
    }

    /// Consumers of subscriptions that have nothing left here.
    pub(crate) fn send_consumers_on(&mut self, turn: &mut Turn<'_>) {
        // What is on its way to the log is theirs too.
        let is_settled = self.phase == Phase::Ready && self.producers.appending.is_empty();
        if self.settings.migrated_to.is_none() || !is_settled {
            return;
        }
        let view = self.view();
        let emptied = self.subscriptions.values();
        let emptied = emptied.filter(|subscription| subscription.is_emptied(&view));
        let seats: Vec<Seat> = emptied
            .flat_map(|subscription| subscription.consumers.iter().map(|consumer| consumer.seat))
            .collect();
        for (session, consumer_id) in seats.iter().copied() {
            self.tell_migrated(session, Migrant::Consumer(consumer_id), turn);
            turn.tell(session, SessionLetter::CloseConsumer { consumer_id });
        }
        self.remove_consumers(&seats, turn);
    }

    /// The topic was never here: who wants to use it is sent on. Who looks after it is told that it is missing.
    pub(crate) fn send_newcomers_on(&mut self, turn: &mut Turn<'_>) {
        if self.settings.migrated_to.is_none() {
            return;
        }
        let is_user = |newcomer: &Newcomer| !matches!(newcomer.wish, Wish::Task { .. });
        for newcomer in self.newcomers.take(is_user) {
            self.send_on(newcomer, turn);
        }
    }

    /// `Expectation:` Pulsar leaves the request without an answer, and the clients of Java and Go then wait for it until it
    /// times out. An error after which they try again makes them go at once.
    pub(crate) fn send_on(&self, newcomer: Newcomer, turn: &mut Turn<'_>) {
        if let Some(request_id) = newcomer.request_id() {
            self.tell_migrated(newcomer.session, Migrant::Newcomer(request_id), turn);
        }
        let text = format!("Topic {} was already migrated", self.name);
        newcomer.refuse(RefusalCode::ServiceNotReady, &text, turn);
    }

    pub(crate) fn send_consumer_on(
        &self,
        session: SessionId,
        add: Box<AddConsumer>,
        turn: &mut Turn<'_>,
    ) {
        let newcomer = Newcomer {
            session,
            wish: Wish::Consumer(add),
            waits_for: WaitsFor::Log,
        };
        self.send_on(newcomer, turn);
    }

    /// Whether a subscription would be made here only to find that everything new is elsewhere.
    pub(crate) fn has_nothing_new_for(&self, add: &AddConsumer) -> bool {
        let is_new = !self.subscriptions.contains_key(add.subscription.as_str());
        let wants_new = add.durable
            && add.initial_position == InitialPosition::Latest
            && add.start_rollback_seconds.is_none();
        self.settings.migrated_to.is_some() && is_new && (wants_new || self.extent.is_empty())
    }

    /// Whether a consumer of that subscription would find nothing here, and more elsewhere.
    pub(crate) fn is_emptied(&self, subscription: &str) -> bool {
        let found = self.subscriptions.get(subscription);
        self.settings.migrated_to.is_some()
            && self.producers.appending.is_empty()
            && found.is_some_and(|found| found.is_emptied(&self.view()))
    }
}

impl Subscription {
    /// Everything is acknowledged, and that is on disk.
    fn is_emptied(&self, view: &View<'_>) -> bool {
        let is_quiet = self.is_ready() && self.seek.is_none() && self.deletion.is_none();
        let is_saved = !self.cursor.is_dirty() && !self.saving.is_under_way();
        is_quiet && is_saved && self.cursor.backlog(view.extent) == 0
    }
}
