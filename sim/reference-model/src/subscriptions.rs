//! What subscriptions have acknowledged, and what they are still owed.

use crate::changes::Change;
use crate::dead_letters::{Backoff, Rejection, SeenCount};
use crate::{
    Answer, Delivery, Effect, Known, Log, MessageId, Model, Place, Position, Scope, Session,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A subscription's type, or what else keeps a position in a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SubscriptionKind {
    /// One consumer.
    #[default]
    Exclusive,
    /// One active consumer, and others that stand by.
    Failover,
    /// Any consumer gets any message.
    Shared,
    /// One consumer at a time gets a key's messages.
    KeyShared,
    /// It is not durable, and has acknowledged what it has read.
    Reader,
    /// `__compaction`, which keeps what the table needs.
    Table,
    /// The edge broker's, from which it pulls.
    Edge,
}

impl SubscriptionKind {
    /// Whether one consumer gets everything, in order.
    pub fn is_ordered(self) -> bool {
        !matches!(self, SubscriptionKind::Shared | SubscriptionKind::KeyShared)
    }

    /// Whether it is an application's durable subscription.
    pub fn has_consumers(self) -> bool {
        use SubscriptionKind::{Edge, Reader, Table};
        !matches!(self, Reader | Table | Edge)
    }
}

/// The settings of a subscription.
#[derive(Clone, Debug, Default)]
pub struct Subscription {
    /// The site's number.
    pub site: usize,
    /// The topic's number.
    pub topic: usize,
    /// Its name at the broker.
    pub name: String,
    /// Its type.
    pub kind: SubscriptionKind,
    /// Whether it gets only the messages that pass the filter.
    pub has_filter: bool,
    /// Whether rejected messages can become dead letters.
    pub has_dead_letters: bool,
    /// Whether its consumers move the dead letters themselves, and so can repeat one.
    pub has_client_dead_letters: bool,
    /// Whether a lost connection is a failed delivery.
    pub counts_lost_connections: bool,
    /// How long the broker delays redeliveries.
    pub backoff: Option<Backoff>,
    /// Its consumers move between the regions.
    pub is_replicated: bool,
    /// It is created at the latest position, and not before this time.
    pub latest_from: Option<Duration>,
}

pub(crate) struct SubscriptionState {
    pub settings: Subscription,
    existed: Vec<Existence>,
    /// When each growth of its topic has begun, and when it has ended or else `Duration::MAX`.
    pub growths: BTreeMap<Duration, Duration>,
    /// The cumulative acks in transactions.
    pub holds: Vec<Hold>,
    pub messages: BTreeMap<MessageId, Progress>,
    /// The sessions that have not left of their own accord.
    pub sessions: BTreeMap<Duration, Attachment>,
    /// How many sessions it has had in all.
    pub session_count: usize,
    /// The entries that have become dead letters although no application has rejected them.
    pub unrejected_dead_letters: BTreeSet<(Log, Position)>,
    /// When a write of its cursor has last failed on a log.
    pub failed_saves: BTreeMap<Log, Duration>,
    pub redelivery_counts: BTreeMap<(Log, Position), SeenCount>,
    /// The cursor that knows what has been returned to it may have been deleted.
    pub has_forgotten_redrives: bool,
}

/// A request has created or found a subscription.
struct Existence {
    /// `None` stands for all partitions, in all its sites.
    log: Option<Log>,
    asked_at: Duration,
    answered_at: Duration,
}

/// A transaction holds all that is unacknowledged up to a place, also what a library has withheld the ack of.
pub(crate) struct Hold {
    pub log: Log,
    pub up_to: Place,
    pub sent_at: Duration,
}

pub(crate) struct Attachment {
    pub log: Log,
    pub attached: Duration,
    /// [`Duration::MAX`] while it lasts.
    pub detached: Duration,
}

/// What a subscription has done with a message.
#[derive(Default)]
pub(crate) struct Progress {
    pub acks: Vec<Ack>,
    pub is_rejected: bool,
    pub first_rejection: Option<Rejection>,
    pub last_rejection: Option<Rejection>,
    pub dead_letters: usize,
    /// When and in which site its first dead letter was seen.
    pub dead_lettered: Option<(Duration, usize)>,
    /// A redrive has ended that had to return it.
    pub must_return: bool,
    pub has_returned: bool,
    pub returned_copies: BTreeSet<(Log, Position)>,
    /// When a seek or a deletion last took an ack back.
    pub rewound_at: Duration,
    /// The cursor was seen past it while it was owed, and it had been processed.
    pub is_judged: bool,
    /// A habit of a library that may lose the message.
    pub threat: Option<Known>,
}

pub(crate) struct Ack {
    pub copy: (Log, Place),
    pub session: Duration,
    pub broker: std::net::Ipv4Addr,
    pub transaction: Option<usize>,
    pub is_cumulative: bool,
    /// Why the broker may leave the message in spite of it.
    pub doubt: Option<Known>,
    /// False if only the application has made it so far.
    pub is_sent: bool,
    pub sent_at: Duration,
    pub confirmed_at: Option<Duration>,
    pub is_refused: bool,
}

impl Model {
    /// Returns the subscription's number.
    pub fn add_subscription(&mut self, settings: Subscription) -> usize {
        self.subscriptions.push(SubscriptionState {
            settings,
            existed: Vec::new(),
            growths: BTreeMap::new(),
            holds: Vec::new(),
            messages: BTreeMap::new(),
            sessions: BTreeMap::new(),
            session_count: 0,
            unrejected_dead_letters: BTreeSet::new(),
            failed_saves: BTreeMap::new(),
            redelivery_counts: BTreeMap::new(),
            has_forgotten_redrives: false,
        });
        self.subscriptions.len() - 1
    }

    /// All of them, by number.
    pub fn subscriptions(&self) -> Vec<Subscription> {
        Vec::from_iter(self.subscriptions.iter().map(|it| it.settings.clone()))
    }

    /// The number of the subscription that has this name on a log.
    pub fn find_subscription(&self, log: Log, name: &str) -> Option<usize> {
        (0..self.subscriptions.len()).find(|number| {
            let settings = &self.subscriptions[*number].settings;
            settings.name == name
                && settings.topic == log.topic
                && self.sites_of(*number).contains(&log.site)
        })
    }

    /// Whether any subscription is of that type.
    pub fn has_key_shared(&self) -> bool {
        (self.subscriptions.iter()).any(|it| it.settings.kind == SubscriptionKind::KeyShared)
    }

    /// Requests that began at `asked_at` have found the subscription on all partitions.
    pub fn see_subscription(&mut self, subscription: usize, asked_at: Duration) {
        let existed = &mut self.subscriptions[subscription].existed;
        existed.push(Existence {
            log: None,
            asked_at,
            answered_at: self.now,
        });
    }

    /// A consumer that asked at `asked_at` has subscribed to a log.
    pub(crate) fn see_subscription_on(
        &mut self,
        subscription: usize,
        log: Log,
        asked_at: Duration,
    ) {
        let settings = &self.subscriptions[subscription].settings;
        if settings.kind.has_consumers()
            && !settings.is_replicated
            && self.exists_on_since(subscription, Some(log)).is_none()
        {
            self.subscriptions[subscription].existed.push(Existence {
                log: Some(log),
                asked_at,
                answered_at: self.now,
            });
        }
    }

    /// Since when it has certainly existed on all partitions.
    pub fn exists_since(&self, subscription: usize) -> Option<Duration> {
        self.exists_on_since(subscription, None)
    }

    /// Since when it has certainly existed on one log, or else on all.
    pub(crate) fn exists_on_since(
        &self,
        subscription: usize,
        log: Option<Log>,
    ) -> Option<Duration> {
        let still_holds = |seen: &&Existence| {
            let ends_it = |change: &Change| {
                let is_elsewhere = log
                    .zip(change.scope.log)
                    .is_some_and(|(own, other)| own.partition != other.partition);
                !is_elsewhere
                    && change.ended > seen.asked_at
                    && (change.is_deletion() || change.undoes(seen.answered_at))
            };
            (seen.log.is_none() || seen.log == log)
                && !self.changes_of_subscription(subscription).any(ends_it)
        };
        self.subscriptions[subscription]
            .existed
            .iter()
            .find(still_holds)
            .map(|seen| seen.answered_at)
    }

    /// An ack is sent. Returns the time, for [`Model::confirm_ack`].
    pub fn acknowledge(
        &mut self,
        session: &Session,
        deliveries: &[Delivery],
        transaction: Option<usize>,
        is_cumulative: bool,
    ) -> Duration {
        // A consumer that has stayed connected during a seek covers what it has not got again.
        let last = deliveries.last().filter(|_| is_cumulative);
        let copies = self.logs.get(&session.log).zip(last);
        let earlier = copies
            .into_iter()
            .flat_map(|(log, last)| log.copies.range(..last.place));
        let is_rewound = |id| {
            let progress = self.subscriptions[session.subscription].messages.get(id);
            progress.is_some_and(|it| it.acks.is_empty() && it.rewound_at > session.started)
        };
        let rewound = earlier.filter(|it| is_rewound(it.1));
        let rewound = Vec::from_iter(rewound.map(|(&place, &id)| Delivery { id, place }));
        match (last, transaction) {
            (Some(last), Some(_)) => self.subscriptions[session.subscription].holds.push(Hold {
                log: session.log,
                up_to: last.place,
                sent_at: self.now,
            }),
            (Some(last), None) => self.see_plain_cumulative_ack(session, last.place),
            (None, _) => {}
        }
        for delivery in rewound.iter().chain(deliveries) {
            let ack = Ack {
                copy: (session.log, delivery.place),
                session: session.started,
                broker: session.broker,
                transaction,
                is_cumulative,
                doubt: None,
                is_sent: true,
                sent_at: self.now,
                confirmed_at: None,
                is_refused: false,
            };
            self.progress(session.subscription, delivery.id)
                .acks
                .push(ack);
            // An abort counts as a negative ack.
            if transaction.is_some() {
                self.record_rejection(session, delivery.place.0, true);
            }
        }
        self.now
    }

    /// The ack of `sent_at` gets its receipt.
    pub fn confirm_ack(&mut self, session: &Session, ids: &[MessageId], sent_at: Duration) {
        let now = self.now;
        for id in ids {
            let acks = self.progress(session.subscription, *id).acks.iter_mut();
            (acks.filter(|it| it.sent_at == sent_at)).for_each(|it| it.confirmed_at = Some(now));
        }
    }

    /// The ack of `sent_at` is answered with an error, so the broker has seen it.
    pub fn refuse_ack(&mut self, session: &Session, ids: &[MessageId], sent_at: Duration) {
        for id in ids {
            for ack in &mut self.progress(session.subscription, *id).acks {
                ack.is_refused |= ack.sent_at == sent_at;
            }
        }
    }

    /// The cumulative ack of `sent_at` may leave these messages.
    pub fn see_ack_in_doubt(
        &mut self,
        session: &Session,
        ids: &[MessageId],
        sent_at: Duration,
        cause: Known,
    ) {
        for id in ids {
            for ack in &mut self.progress(session.subscription, *id).acks {
                if ack.sent_at == sent_at {
                    ack.doubt = Some(cause);
                }
            }
        }
    }

    /// Whether [`Model::check_losses`] would find something that no exception explains.
    pub fn has_outstanding(&self) -> bool {
        self.outstanding()
            .iter()
            .any(|(_, _, known)| known.is_none())
    }

    /// To be called when no backlog is left.
    pub fn check_losses(&mut self) {
        for (subscription, id, known) in self.outstanding() {
            self.find_for("message lost", subscription, id, "", known);
        }
        for subscription in 0..self.subscriptions.len() {
            self.check_exactly_once(subscription);
            self.check_returned_once(subscription);
        }
    }

    /// Whether an application has acknowledged a message, or it has become a dead letter.
    pub(crate) fn is_processed(&self, subscription: usize, id: MessageId) -> bool {
        let counts = |ack: &Ack| ack.transaction.is_none_or(|number| self.may_commit(number));
        let progress = self.subscriptions[subscription].messages.get(&id);
        progress
            .is_some_and(|progress| progress.dead_letters > 0 || progress.acks.iter().any(counts))
    }

    fn outstanding(&self) -> Vec<(usize, MessageId, Option<Known>)> {
        let mut found = Vec::new();
        for (subscription, state) in self.subscriptions.iter().enumerate() {
            let is_done = |id: &MessageId| {
                self.is_processed(subscription, *id) && !self.awaits_return(subscription, *id)
            };
            if !matches!(
                state.settings.kind,
                SubscriptionKind::Table | SubscriptionKind::Edge
            ) {
                let open = (0..self.messages.len()).filter(|id| !is_done(id));
                for id in open {
                    let duty = self.duty(subscription, id);
                    if duty.is_owed() {
                        found.push((subscription, id, duty.known()));
                    }
                }
            }
        }
        found
    }

    fn check_exactly_once(&mut self, subscription: usize) {
        let mut found = Vec::new();
        for (id, progress) in &self.subscriptions[subscription].messages {
            let is_committed = |it: &&Ack| {
                it.transaction.is_some_and(|it| self.is_committed(it))
                    && !it.is_cumulative
                    && self.ack_holds(subscription, *id, it)
            };
            let acks = Vec::from_iter(progress.acks.iter().filter(is_committed));
            let differ =
                |it: &&[&Ack]| it[0].copy == it[1].copy && it[0].transaction != it[1].transaction;
            let pair = acks.windows(2).find(differ);
            found.extend(pair.map(|it| (*id, it[0].transaction, it[1].transaction)));
        }
        for (id, first, second) in found {
            let detail = format!(": by {first:?} and {second:?}");
            self.find_for(
                "acknowledged in two transactions",
                subscription,
                id,
                &detail,
                None,
            );
        }
    }

    /// Whether nothing can have taken a confirmed ack back.
    pub(crate) fn ack_holds(&self, subscription: usize, id: MessageId, ack: &Ack) -> bool {
        let scope = Scope::log(ack.copy.0).of(subscription);
        let takes_back = |it: &Change| match it.effect {
            Effect::Seek(target) => it.ended > ack.sent_at && target <= ack.copy.1.0,
            Effect::SeekTime(time) => {
                it.ended > ack.sent_at && !self.is_stored_before(id, ack.copy.0, time)
            }
            _ => it.ended > ack.sent_at && (it.is_deletion() || it.is_restore()),
        };
        // A plain ack has no effect on what a transaction holds.
        let state = &self.subscriptions[subscription];
        let ((log, place), confirmed_at) = (ack.copy, ack.confirmed_at.unwrap_or_default());
        let names_it = |other: &Ack| other.transaction.is_some() && other.sent_at < confirmed_at;
        let covers_it =
            |hold: &Hold| hold.log == log && hold.up_to >= place && hold.sent_at < confirmed_at;
        let may_be_held =
            state.messages[&id].acks.iter().any(names_it) || state.holds.iter().any(covers_it);
        ack.confirmed_at.is_some()
            && (ack.transaction.is_some() || !may_be_held)
            && !self.changes_of(scope).any(takes_back)
    }

    /// After a seek, or the deletion of a subscription, retained messages are owed again.
    pub(crate) fn rewind(&mut self, scope: Scope, target: Position, started: Duration) {
        let Some(subscription) = scope.subscription else {
            return;
        };
        let overlaps =
            |it: &&Change| it.ended > started && it.answer != Answer::Refused && it.moves_cursor();
        let is_alone = self
            .changes_of_subscription(subscription)
            .filter(overlaps)
            .count()
            == 1;
        let state = &self.subscriptions[subscription];
        if !self.settings.retains_all || !is_alone || state.settings.is_replicated {
            return;
        }
        // A cumulative ack that is sent or committed later covers everything before it again.
        let acks = state.messages.values().flat_map(|it| &it.acks);
        let may_follow = |it: &&Ack| {
            let is_open = it
                .transaction
                .is_some_and(|it| !self.has_ended(it, started));
            it.is_cumulative && (it.sent_at > started || is_open)
        };
        let covering = Vec::from_iter(acks.filter(may_follow).map(|it| it.copy));
        let is_undone = |it: &mut Ack| {
            let (log, place) = it.copy;
            scope.log.is_none_or(|it| it == log)
                && place.0 >= target
                && it.sent_at < started
                && it.transaction.is_none()
                && !covering.iter().any(|it| it.0 == log && it.1 >= place)
        };
        for progress in self.subscriptions[subscription].messages.values_mut() {
            if progress.acks.extract_if(.., is_undone).count() > 0 {
                progress.rewound_at = self.now;
                progress.is_judged = false;
            }
        }
    }

    pub(crate) fn progress(&mut self, subscription: usize, id: MessageId) -> &mut Progress {
        let messages = &mut self.subscriptions[subscription].messages;
        messages.entry(id).or_default()
    }

    pub(crate) fn describe(&self, subscription: usize, id: MessageId) -> String {
        let (settings, message) = (
            &self.subscriptions[subscription].settings,
            &self.messages[id],
        );
        let places = Vec::from_iter(
            message
                .places
                .iter()
                .map(|(log, it)| format!("{log} {it:?}")),
        );
        format!(
            "message {id} (sent to {} at {:?}, stored at {places:?}) for {}",
            message.log, message.sent_at, settings.name
        )
    }

    pub(crate) fn changes_of_subscription(
        &self,
        subscription: usize,
    ) -> impl Iterator<Item = &Change> {
        let topic = self.subscriptions[subscription].settings.topic;
        let sites = self.sites_of(subscription);
        sites.flat_map(move |site| self.changes_of(Scope::topic(site, topic).of(subscription)))
    }

    /// The sites that have a copy of it.
    pub fn sites_of(&self, subscription: usize) -> std::ops::Range<usize> {
        let settings = &self.subscriptions[subscription].settings;
        match settings.is_replicated {
            true => 0..self.settings.topology.regions,
            false => settings.site..settings.site + 1,
        }
    }
}
