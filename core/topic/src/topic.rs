//! The topic: what it is made of, and one turn of it. Who takes which input is in `inputs`.

use crate::TopicSettings;
use crate::deduplication::Deduplication;
use crate::delays::Delays;
use crate::delays::unread::Unread;
use crate::ending::Ending;
use crate::expiry::Expiry;
use crate::find::Find;
use crate::keepsake::Kept;
use crate::last_id::LastIds;
use crate::newcomers::{Newcomers, WaitsFor};
use crate::phase::Phase;
use crate::producers::Producers;
use crate::quota::BacklogCheck;
use crate::rate::Throttle;
use crate::settings::NameSource;
use crate::subscribers::Subscribers;
use crate::subscription::{Subscription, View};
use crate::tally::Tally;
use crate::terminating::Termination;
use crate::timers::Timers;
use crate::turn::{Asker, Errands, Seat, Turn};
use crate::volume::Volume;
use hulse_collections::SmallMap;
use hulse_cursor::Extent;
use hulse_events::{Forward, Forwarded, LogReply, LogRequest, ToSession, TopicLetter};
use hulse_model::{Domain, Moment, Now, Position, SessionId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// What a topic is told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicInput {
    /// A session wrote.
    Letter {
        /// Who.
        session: SessionId,
        /// What.
        letter: TopicLetter,
    },
    /// Its log answered.
    Log(LogReply),
    /// The courier answered.
    Forwarded(Forwarded),
    /// A moment it asked for has come; being told at other times does no harm.
    TimeCame,
}

/// What a topic says.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicEffect {
    /// Write to a session.
    Letter(ToSession),
    /// Ask the topic's log.
    Log(LogRequest),
    /// Give this to the courier.
    Forward(Box<Forward>),
    /// The courier shall carry back whatever of this topic it has not sent yet: the log is about to be closed.
    Recall,
    /// Nobody is connected, nothing is pending, the log is closed: the topic may be dropped from memory.
    Asleep {
        /// Then it wants to be told [`Topic::look_after_log`], if nobody wakes it before.
        due: Option<Moment>,
    },
    /// Tell the operator.
    Report {
        /// What happened, to what, and what follows.
        text: String,
    },
}

/// One topic: its producers, subscriptions and consumers, from the first letter until it sleeps.
#[derive(Debug)]
pub struct Topic {
    pub(crate) name: TopicName,
    pub(crate) settings: Arc<TopicSettings>,
    pub(crate) names: Arc<NameSource>,
    pub(crate) phase: Phase,
    pub(crate) shutting_down: bool,
    pub(crate) extent: Extent,
    pub(crate) volume: Volume,
    /// Which entries wait for which time, if any ever did.
    pub(crate) delays: Option<Box<Delays>>,
    /// Where more of them may lie.
    pub(crate) unread: Unread,
    /// No subscription has asked for entries that are due later than this, milliseconds since 1970.
    pub(crate) asked_until: u64,
    /// Messages for a later time were not due when it was last told anything.
    pub(crate) due_until: u64,
    pub(crate) tally: Tally,
    pub(crate) backlog: BacklogCheck,
    pub(crate) expiry: Expiry,
    /// How often each consumer has subscribed of late.
    pub(crate) subscribers: Subscribers,
    /// No entry after this one is delivered: the end of time until transactions move it.
    pub(crate) max_read_position: Position,
    pub(crate) producers: Producers,
    pub(crate) deduplication: Deduplication,
    /// Boxed: a tree makes room for eleven at once, and most topics have few.
    pub(crate) subscriptions: SmallMap<Arc<str>, Box<Subscription>>,
    /// The subscription of each consumer.
    pub(crate) consumers: SmallMap<Seat, Arc<str>>,
    pub(crate) newcomers: Newcomers,
    pub(crate) finds: BTreeMap<u64, Find>,
    /// A non-persistent topic that somebody has made by hand.
    pub(crate) is_made: bool,
    /// The topic is being deleted.
    pub(crate) ending: Option<Ending>,
    /// A non-persistent topic, or a partition, that opens asks what is around it, under this ticket.
    pub(crate) looking_around: Option<u64>,
    pub(crate) last_ids: LastIds,
    pub(crate) termination: Termination,
    /// What people gave it, by name.
    pub(crate) properties: BTreeMap<String, String>,
    /// Who waits for the log to be closed.
    pub(crate) unloading: Vec<Asker>,
    pub(crate) errands: Errands,
    /// What each subscription may hold while all consumers of the broker together hold too many.
    pub(crate) unacked_share: Option<u64>,
    /// Answers to these and older tickets are of a log that was lost.
    pub(crate) ignored_tickets: u64,
    /// When each subscription wants to be woken.
    pub(crate) timers: Timers,
    pub(crate) idle_since: Option<Moment>,
    pub(crate) is_in_crowd: bool,
    pub(crate) is_among_few: bool,
    /// When each ledger was sealed that was there when the log was opened, milliseconds since 1970.
    pub(crate) sealed: Vec<(i64, u64)>,
    /// The last entry when the log was opened: what comes after it lies in a ledger that takes more.
    pub(crate) sealed_to: Option<Position>,
    /// Somebody wrote since it woke.
    pub(crate) has_visitors: bool,
    /// When the log is to be looked after, unless it says another moment when it is closed.
    pub(crate) log_due: Option<Moment>,
    pub(crate) wake_at: Option<Moment>,
    /// Of a dead-letter topic without subscriptions: entries up to here are kept for nobody any more.
    pub(crate) unclaimed_to: Position,
    /// What the log was told that nobody needs.
    pub(crate) trimmed_to: (Position, bool),
    pub(crate) totals: TopicTotals,
    /// What is known of its subscriptions while its log is not open.
    pub(crate) kept: Option<Box<Kept>>,
    /// What its log held when it was last open.
    pub(crate) bytes_kept: u64,
}

/// Sums since the broker started, or the topic was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicTotals {
    pub messages_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    /// Through subscriptions that are gone.
    pub messages_out_before: u64,
    pub bytes_out_before: u64,
    /// Nobody had permits for them (non-persistent topics).
    pub messages_dropped: u64,
    pub publish_failures: u64,
    /// Publishes that had to wait for the rate.
    pub publishes_held_back: u64,
}

impl Topic {
    /// A topic that sleeps: its log is opened when somebody comes.
    #[must_use]
    pub fn new(name: TopicName, settings: Arc<TopicSettings>, names: Arc<NameSource>) -> Topic {
        let ticket_base = names.next_ticket_base();
        let settings = settings_for(&name, settings);
        let producers = Producers::new(settings.publish_rate);
        let errands = Errands::new(ticket_base, Throttle::new(settings.dispatch_rate));
        Topic {
            name,
            settings,
            names,
            phase: Phase::Asleep,
            shutting_down: false,
            extent: Extent::default(),
            volume: Volume::default(),
            delays: None,
            unread: Unread::default(),
            asked_until: 0,
            due_until: 0,
            tally: Tally::default(),
            backlog: BacklogCheck::default(),
            expiry: Expiry::default(),
            subscribers: Subscribers::default(),
            max_read_position: Position::LATEST,
            producers,
            deduplication: Deduplication::default(),
            subscriptions: SmallMap::default(),
            consumers: SmallMap::default(),
            newcomers: Newcomers::default(),
            finds: BTreeMap::new(),
            is_made: false,
            ending: None,
            looking_around: None,
            last_ids: LastIds::default(),
            termination: Termination::default(),
            properties: BTreeMap::new(),
            unloading: Vec::new(),
            errands,
            unacked_share: None,
            ignored_tickets: ticket_base,
            timers: Timers::default(),
            idle_since: None,
            is_in_crowd: false,
            is_among_few: true,
            sealed: Vec::new(),
            sealed_to: None,
            has_visitors: true,
            log_due: None,
            wake_at: None,
            unclaimed_to: Position::EARLIEST,
            trimmed_to: (Position::EARLIEST, false),
            totals: TopicTotals::default(),
            kept: None,
            bytes_kept: 0,
        }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &TopicName {
        &self.name
    }

    /// How many topics are awake, this one included. In a crowd it sleeps soon after its last visitor has left.
    pub fn look_about(&mut self, awake: usize) {
        self.is_in_crowd = awake > self.settings.crowd;
        self.is_among_few = awake <= self.settings.crowd / 10;
    }

    /// One input; what follows from it is pushed to `effects`, in order.
    pub fn handle(&mut self, now: Now, input: TopicInput, effects: &mut Vec<TopicEffect>) {
        self.in_turn(now, effects, |topic, turn| match input {
            TopicInput::Letter { session, letter } => {
                topic.has_visitors = true;
                topic.letter(session, letter, turn);
            }
            TopicInput::Log(reply) => topic.log_replied(reply, turn),
            TopicInput::Forwarded(answer) => topic.forwarded(answer, turn),
            TopicInput::TimeCame => topic.time_came(turn),
        });
    }

    /// When it next wants [`TopicInput::TimeCame`]; may change with every input.
    #[must_use]
    pub fn wake_at(&self) -> Option<Moment> {
        self.wake_at
    }

    /// The process ends: clients are told to go elsewhere, cursors saved, the log closed; then `Asleep`.
    pub fn begin_shutdown(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.in_turn(now, effects, |topic, turn| topic.shut_down(turn));
    }

    /// From now on other settings hold: those of its namespace were changed, or its own.
    pub fn change_settings(
        &mut self,
        now: Now,
        settings: Arc<TopicSettings>,
        effects: &mut Vec<TopicEffect>,
    ) {
        self.settings = settings_for(&self.name, settings);
        self.producers.throttle.change(self.settings.publish_rate);
        self.in_turn(now, effects, |topic, turn| {
            turn.errands.dispatch.change(topic.settings.dispatch_rate);
            for subscription in topic.subscriptions.values_mut() {
                let rate = topic.settings.dispatch_rate_of(&subscription.name);
                subscription.throttle.change(rate);
                subscription.rests_until = None;
                subscription.hold_to_limits(&topic.settings);
                subscription.judge_again();
            }
            topic.backlog.due = None;
            topic.note_backlog(turn);
            topic.release_held_back(turn);
            topic.send_producers_on(turn);
            topic.check_deduplication(turn);
            topic.note_expiry(turn);
            if topic.is_open() {
                topic.settle_all(turn);
            }
        });
    }

    /// Holds the topic to its backlog quota now, instead of when that is due.
    pub fn check_backlog_now(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.in_turn(now, effects, |topic, turn| topic.check_backlog(turn));
    }

    pub(crate) fn in_turn(
        &mut self,
        now: Now,
        effects: &mut Vec<TopicEffect>,
        act: impl FnOnce(&mut Topic, &mut Turn<'_>),
    ) {
        let mut turn = Turn {
            now,
            effects,
            errands: std::mem::take(&mut self.errands),
        };
        self.note_asking(&mut turn);
        act(self, &mut turn);
        self.tend_delays(&mut turn);
        self.end_turn(&mut turn);
        self.errands = turn.errands;
    }

    pub(crate) fn session_gone(&mut self, session: SessionId, turn: &mut Turn<'_>) {
        self.forget_newcomers_of(session);
        self.drop_candidate(|(of, _)| of == session, turn);
        for seat in self.producers.seats_of(session) {
            self.remove_producer(seat, turn);
        }
        let seats: Vec<Seat> = self
            .consumers
            .range((session, 0)..=(session, u64::MAX))
            .map(|(seat, _)| *seat)
            .collect();
        for seat in &seats {
            let name = self.consumers.get(seat);
            if let Some(found) = name.and_then(|name| self.subscriptions.get_mut(name)) {
                found.lose(*seat, &self.settings, turn.now.moment);
            }
        }
        self.remove_consumers(&seats, turn);
        self.readmit(
            |newcomer| newcomer.waits_for == WaitsFor::Probe(session),
            turn,
        );
    }

    /// Lets something happen to a subscription, and everything that follows from it.
    pub(crate) fn with<R>(
        &mut self,
        name: &str,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Subscription, &View<'_>, &mut Turn<'_>) -> R,
    ) -> Option<R> {
        let subscription = self.subscriptions.get_mut(name)?;
        let view = View {
            topic: &self.name,
            settings: &self.settings,
            extent: &self.extent,
            delays: self.delays.as_deref(),
            max_read_position: self.max_read_position,
            is_terminated: self.termination.last.is_some(),
        };
        let result = act(subscription, &view, turn);
        subscription.settle(&view, turn);
        self.timers.note(subscription);
        Some(result)
    }

    /// What subscriptions may know of the topic.
    pub(crate) fn view(&self) -> View<'_> {
        View {
            topic: &self.name,
            settings: &self.settings,
            extent: &self.extent,
            delays: self.delays.as_deref(),
            max_read_position: self.max_read_position,
            is_terminated: self.termination.last.is_some(),
        }
    }

    /// Something happened that may concern all subscriptions.
    pub(crate) fn settle_all(&mut self, turn: &mut Turn<'_>) {
        // Where they share a rate, each has its turn.
        let last = turn.errands.delivered_last.clone();
        let view = View {
            topic: &self.name,
            settings: &self.settings,
            extent: &self.extent,
            delays: self.delays.as_deref(),
            max_read_position: self.max_read_position,
            is_terminated: self.termination.last.is_some(),
        };
        let mut settle = |subscription: &mut Subscription| {
            subscription.settle(&view, turn);
            self.timers.note(subscription);
        };
        let Some(last) = last else {
            self.subscriptions.values_mut().for_each(|one| settle(one));
            return;
        };
        let after = (Bound::Excluded(&*last), Bound::Unbounded);
        let others = (Bound::Unbounded, Bound::Included(&*last));
        for range in [after, others] {
            let some = self.subscriptions.range_mut::<str, _>(range);
            some.for_each(|(_, one)| settle(one));
        }
    }

    fn time_came(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.moment;
        let mut due = self.timers.due(now);
        if let Some(last) = &turn.errands.delivered_last {
            // All that wait for the same rate are due at the same moment: whoever had it last comes last.
            due.sort_unstable();
            let next = due.partition_point(|name| name <= last);
            due.rotate_left(next);
        }
        for name in due {
            self.with(&name, turn, |subscription, _, turn| {
                subscription.time_came(turn)
            });
            self.vanish_where_due(&name, turn);
        }
        self.release_held_back(turn);
        self.check_backlog_when_due(turn);
        self.save_sequences_when_due(turn);
        self.expire_when_due(turn);
        self.say_why_not_open(turn);
        self.sleep_when_idle(turn);
    }

    fn end_turn(&mut self, turn: &mut Turn<'_>) {
        self.send_consumers_on(turn);
        self.note_idleness(turn);
        self.close_when_drained(turn);
        if self.phase == Phase::Asleep && self.newcomers.is_empty() && self.finds.is_empty() {
            // Invariant: nobody sits in a topic that is forgotten; he would never hear of it.
            debug_assert!(self.producers.is_empty() && self.consumers.is_empty());
            let due = self.log_due.take();
            turn.effects.push(TopicEffect::Asleep { due });
            self.wake_at = None;
            return;
        }
        self.wake_at = Moment::earliest(&[
            self.timers.first(),
            self.idle_deadline(),
            self.backlog.due,
            self.sequences_due(),
            // While the log is being closed nothing can expire; it would be woken for that without end.
            self.expiry.due.filter(|_| self.is_open()),
            self.delays_due(),
            self.held_back_until(turn.now.moment),
            self.why_due(),
            turn.errands.receipts_due(turn.now.moment),
        ]);
    }
}

/// There are no acks under way on a non-persistent topic that a new active consumer could wait for.
fn settings_for(name: &TopicName, settings: Arc<TopicSettings>) -> Arc<TopicSettings> {
    match name.domain() {
        Domain::Persistent => settings,
        Domain::NonPersistent => Arc::new(TopicSettings {
            failover_delay: Duration::ZERO,
            ..TopicSettings::clone(&settings)
        }),
    }
}
