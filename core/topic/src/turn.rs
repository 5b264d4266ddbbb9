//! One input being handled: the time, the list of effects, and the next ticket.

use crate::TopicEffect;
use crate::counting::Counting;
use crate::old::OldSearch;
use crate::properties::Changes;
use crate::rate::Throttle;
use crate::tasks::Dating;
use hulse_collections::SmallMap;
use hulse_events::{LogRequest, Refusal, RefusalCode, SessionLetter, ToSession};
use hulse_model::{Moment, Now, Position, RequestId, SessionId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A producer or consumer of a topic: its session, and its id there.
pub(crate) type Seat = (SessionId, u64);

/// Tickets for the log, and who asked with those of reads.
#[derive(Debug, Default)]
pub(crate) struct Errands {
    next: u64,
    /// Reads under way: the subscription that asked. One per subscription.
    pub readers: SmallMap<u64, Arc<str>>,
    /// Entries on their way to dead-letter topics: the subscription that gave each up.
    pub forwards: BTreeMap<u64, Arc<str>>,
    /// How long the closing of the log waits for them.
    pub forwards_until: Option<Moment>,
    /// Reads under way that look for something.
    pub quests: BTreeMap<u64, Quest>,
    /// What all subscriptions together may deliver.
    pub dispatch: Throttle,
    /// Who delivered last, where that is limited: the others come before it next.
    pub delivered_last: Option<Arc<str>>,
    /// A subscription has set aside enough delayed messages for another bucket of the index.
    pub has_many_delays: bool,
    /// The latest time that a message named which was delivered as due since anybody consumes, milliseconds since 1970.
    pub delivered_until: u64,
}

/// What a read looks for.
#[derive(Debug)]
pub(crate) enum Quest {
    /// Where a time begins, for this subscription's seek.
    Time(Arc<str>),
    /// The last message.
    LastId,
    /// Where a time begins, for a task.
    Date(Box<Dating>),
    /// One entry, for a task.
    Entry(Asker),
    /// How old this entry is, which somebody has not acknowledged for longest.
    Oldest(Position),
    /// Where entries begin that are not too old.
    Old(Box<OldSearch>),
    /// The sequence ids of producers.
    Sequences,
    /// How many messages there are, for a task.
    Count(Box<Counting>),
    /// Not a read: a trim that somebody waits for.
    Trim(Asker),
    /// No read: properties of the topic on their way to the disk, for a task.
    Properties(Asker, Changes),
}

/// A consumer that waits for the answer to a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    pub seat: Seat,
    pub request_id: RequestId,
}

impl Asker {
    /// Says no.
    pub fn refuse(self, code: RefusalCode, text: impl Into<String>, turn: &mut Turn<'_>) {
        let letter = SessionLetter::RequestRefused {
            request_id: self.request_id,
            refusal: refusal(code, text),
        };
        turn.tell(self.seat.0, letter);
    }

    /// Nobody sits there, in Pulsar's words.
    pub fn refuse_unknown(self, turn: &mut Turn<'_>) {
        self.refuse(RefusalCode::MetadataError, "Consumer not found", turn);
    }
}

impl Errands {
    /// Counts tickets from here.
    pub fn new(base: u64, dispatch: Throttle) -> Errands {
        Errands {
            next: base,
            readers: SmallMap::default(),
            forwards: BTreeMap::new(),
            forwards_until: None,
            quests: BTreeMap::new(),
            dispatch,
            delivered_last: None,
            has_many_delays: false,
            delivered_until: 0,
        }
    }
}

/// What everybody needs while one input is handled.
pub(crate) struct Turn<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<TopicEffect>,
    pub errands: Errands,
}

impl Turn<'_> {
    /// A ticket never used before by this topic.
    pub fn ticket(&mut self) -> u64 {
        self.errands.next += 1;
        self.errands.next
    }

    pub fn tell(&mut self, session: SessionId, letter: SessionLetter) {
        self.effects
            .push(TopicEffect::Letter(ToSession { session, letter }));
    }

    pub fn ask(&mut self, request: LogRequest) {
        self.effects.push(TopicEffect::Log(request));
    }

    /// Something an operator should read.
    pub fn report(&mut self, text: String) {
        self.effects.push(TopicEffect::Report { text });
    }
}

/// A refusal in one word less.
pub(crate) fn refusal(code: RefusalCode, message: impl Into<String>) -> Refusal {
    Refusal::new(code, message)
}
