//! All topic logs of one shard.
//!
//! A ticket given to a store says whose it is: the number of the log in the upper half (never used
//! again, bit 63 clear), the number of the call in the lower; bit 31 of that marks a read. Number 0 is
//! nobody's log: there the lower half numbers a `Find` and which of its three nodes is meant.

mod driving;
mod finding;
mod prefetch;
mod reading;

use crate::cache::TailCache;
use crate::find::Find;
use crate::read::Read;
use crate::refusal;
use crate::retentions::{LogsOf, Retentions};
use crate::settings::{Settings, Stats};
use crate::translate;
use bytes::Bytes;
use hulse_collections::{Shelves, SmallQueue};
use hulse_events::{LogError, LogReply, LogRequest, Retention};
use hulse_ledger_store::{LedgerReply, LedgerRequest};
use hulse_managed_ledger::{Answer, Call, Input, ManagedLedger, Tag};
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{Moment, Now, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The highest number of a log: what lies above, up to bit 31, is for others who ask the same stores in a shard.
pub const NUMBER_MAX: u32 = 0x7FFF_FF00;

/// Logs that are woken in one call of [`TopicLogs::handle_time`]; the others ask for the next one at once.
const WOKEN_AT_ONCE: usize = 16;

/// What a shard's logs want done.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Ask the ledger store.
    Ledger(LedgerRequest),
    /// Ask the metadata store.
    Metadata(MetadataRequest),
    /// Tell a topic.
    Reply(TopicName, LogReply),
    /// Call [`TopicLogs::handle_time`] then.
    WakeAt(Moment),
}

/// The logs.
#[derive(Debug)]
pub struct TopicLogs {
    retentions: Retentions,
    /// Never walked.
    numbers: Shelves<TopicName, u32>,
    /// Boxed: when a shelf grows, all that lies on it is moved.
    logs: Shelves<u32, Box<Log>>,
    next_number: u32,
    /// Which log writes to a ledger. Never walked.
    writers: Writers,
    wakes: BTreeSet<(Moment, u32)>,
    finds: BTreeMap<u32, Find>,
    next_find: u32,
    cache: TailCache,
    /// The alarm for what the cache has kept too long is set.
    cache_alarm: bool,
    /// What a machine said last; kept for its room.
    said: Vec<hulse_managed_ledger::Effect>,
    /// Of logs that are gone.
    counts_gone: hulse_managed_ledger::Counts,
}

#[derive(Debug)]
struct Log {
    topic: TopicName,
    machine: ManagedLedger,
    /// Bodies of appends not yet answered, in order.
    bodies: SmallQueue<Bytes>,
    reads: BTreeMap<u32, Read>,
    next_read: u32,
    wake_at: Option<Moment>,
    ledgers: BTreeSet<i64>,
}

/// The log that writes to each ledger.
type Writers = Shelves<i64, u32>;

const READ_BIT: u32 = 1 << 31;

impl TopicLogs {
    /// None are open.
    #[must_use]
    pub fn new(settings: Settings) -> TopicLogs {
        TopicLogs {
            retentions: Retentions::new(settings.managed_ledger),
            numbers: Shelves::default(),
            logs: Shelves::default(),
            next_number: 1,
            writers: Shelves::default(),
            wakes: BTreeSet::new(),
            finds: BTreeMap::new(),
            next_find: 0,
            cache: TailCache::new(settings.cache_bytes),
            cache_alarm: false,
            said: Vec::new(),
            counts_gone: hulse_managed_ledger::Counts::default(),
        }
    }

    /// Takes a request of a topic.
    pub fn handle_request(
        &mut self,
        now: Now,
        topic: &TopicName,
        request: LogRequest,
        effects: &mut Vec<Effect>,
    ) {
        match request {
            LogRequest::Find { ticket } => self.find(topic, ticket, effects),
            LogRequest::Open { create } => self.open(now, topic, create, effects),
            LogRequest::Raze => self.raze(now, topic, effects),
            request => match self.numbers.get(topic).copied() {
                Some(number) => self.handle_open(now, number, request, effects),
                None => {
                    let reply = refusal::of(request, &not_open(topic));
                    effects.extend(reply.map(|reply| Effect::Reply(topic.clone(), reply)));
                }
            },
        }
    }

    /// From now on these logs keep so much of what is consumed; `None`: as much as the next above them says.
    pub fn retain(
        &mut self,
        now: Now,
        whose: LogsOf<'_>,
        retention: Option<Retention>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.retentions.set(whose, retention) {
            return;
        }
        let meant = self.logs.iter().filter(|(_, log)| whose.has(&log.topic));
        let meant =
            meant.map(|(number, log)| (*number, Arc::clone(self.retentions.of(&log.topic))));
        let meant: BTreeMap<u32, Arc<hulse_managed_ledger::Settings>> = meant.collect();
        for (number, settings) in meant {
            self.drive(number, effects, |machine, out| {
                machine.change_settings(now, settings, out);
            });
        }
    }

    /// Takes a reply of the ledger store.
    pub fn handle_ledger(&mut self, now: Now, reply: LedgerReply, effects: &mut Vec<Effect>) {
        self.cache.tell_time(now.moment);
        self.ledger_replied(now, reply, effects);
        if !self.cache_alarm
            && let Some(due) = self.cache.due()
        {
            self.cache_alarm = true;
            effects.push(Effect::WakeAt(due));
        }
    }

    fn ledger_replied(&mut self, now: Now, reply: LedgerReply, effects: &mut Vec<Effect>) {
        let Some(ticket) = translate::ledger_ticket(&reply) else {
            let LedgerReply::Appended { ledger, .. } = &reply else {
                return;
            };
            let Some(number) = self.writers.get(ledger).copied() else {
                return;
            };
            return self.answer(now, number, translate::ledger_answer(reply, 0), effects);
        };
        let (number, tag) = split(ticket);
        match reply {
            LedgerReply::Read { result, .. } if tag & READ_BIT != 0 => {
                let Some(log) = self.logs.get_mut(&number) else {
                    return;
                };
                let Some(mut read) = log.reads.remove(&tag) else {
                    return;
                };
                let next = read.answered(number, &log.machine, &mut self.cache, result);
                self.go_on_reading(number, read, next, effects);
            }
            reply => self.answer(now, number, translate::ledger_answer(reply, tag), effects),
        }
    }

    /// Takes a reply of the metadata store.
    pub fn handle_metadata(&mut self, now: Now, reply: MetadataReply, effects: &mut Vec<Effect>) {
        let Some(ticket) = translate::metadata_ticket(&reply) else {
            return;
        };
        let (number, tag) = split(ticket);
        if number == 0 {
            return self.found(tag, reply, effects);
        }
        if let Some(answer) = translate::metadata_answer(reply, tag) {
            self.answer(now, number, answer, effects);
        }
    }

    /// The time that [`Effect::WakeAt`] named has come, or any other.
    pub fn handle_time(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut woken = 0;
        while woken < WOKEN_AT_ONCE
            && let Some((at, number)) = self.wakes.first().copied()
            && at <= now.moment
        {
            woken += 1;
            self.wakes.pop_first();
            if let Some(log) = self.logs.get_mut(&number) {
                log.wake_at = None;
            }
            self.drive(number, effects, |machine, out| machine.time_came(now, out));
        }
        self.cache.tell_time(now.moment);
        let cache_due = self.cache.let_go_of_old();
        self.cache_alarm = cache_due.is_some();
        let log_due = self.wakes.first().map(|(at, _)| *at);
        effects.extend(Moment::earliest(&[log_due, cache_due]).map(Effect::WakeAt));
    }

    /// The numbers as they are now. Walks all logs: for a metrics page, not for every turn.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let mut stats = Stats {
            cache_hits: self.cache.hits,
            cache_misses: self.cache.misses,
            cache_bytes: self.cache.bytes() as u64,
            logs: self.logs.len() as u64,
            ledgers_open: 0,
            rolls: self.counts_gone.rolls,
            trims: self.counts_gone.trims,
        };
        for log in self.logs.values() {
            let counts = log.machine.counts();
            stats.ledgers_open += u64::from(log.machine.open_ledger().is_some());
            stats.rolls += counts.rolls;
            stats.trims += counts.trims;
        }
        stats
    }

    /// Reads, appends and questions without an answer. To be asked when nothing is under way; then there are none.
    #[must_use]
    pub fn left_over(&self) -> usize {
        let logs = self.logs.values();
        let of_logs = logs.map(|log| log.bodies.len() + log.reads.len());
        self.finds.len() + of_logs.sum::<usize>()
    }

    /// What is known of the ledgers and cursors of a log that is open.
    #[must_use]
    pub fn details(&self, topic: &TopicName) -> Option<hulse_managed_ledger::LogDetails> {
        let log = self.logs.get(self.numbers.get(topic)?)?;
        Some(log.machine.details())
    }

    fn open(&mut self, now: Now, topic: &TopicName, create: bool, effects: &mut Vec<Effect>) {
        if self.numbers.contains_key(topic) {
            let error = LogError::Io(format!("the log of {topic} is open already"));
            return effects.push(Effect::Reply(topic.clone(), LogReply::OpenFailed { error }));
        }
        let settings = Arc::clone(self.retentions.of(topic));
        let machine = ManagedLedger::open(now, topic, create, settings, &mut self.said);
        self.begin(topic, machine, effects);
    }

    fn raze(&mut self, now: Now, topic: &TopicName, effects: &mut Vec<Effect>) {
        if self.numbers.contains_key(topic) {
            let result = Err(LogError::Io(format!("the log of {topic} is open")));
            return effects.push(Effect::Reply(topic.clone(), LogReply::Deleted { result }));
        }
        let settings = Arc::clone(self.retentions.of(topic));
        let machine = ManagedLedger::raze(now, topic, settings, &mut self.said);
        self.begin(topic, machine, effects);
    }

    /// Whatever the machine has said already is carried out.
    fn begin(&mut self, topic: &TopicName, machine: ManagedLedger, effects: &mut Vec<Effect>) {
        let number = self.free_number();
        let log = Log {
            topic: topic.clone(),
            machine,
            bodies: SmallQueue::default(),
            reads: BTreeMap::new(),
            next_read: 0,
            wake_at: None,
            ledgers: BTreeSet::new(),
        };
        self.numbers.insert(topic.clone(), number);
        self.logs.insert(number, Box::new(log));
        self.drive(number, effects, |_, _| {});
    }

    fn free_number(&mut self) -> u32 {
        loop {
            let number = self.next_number;
            self.next_number = if number >= NUMBER_MAX { 1 } else { number + 1 };
            if !self.logs.contains_key(&number) {
                return number;
            }
        }
    }

    fn handle_open(
        &mut self,
        now: Now,
        number: u32,
        request: LogRequest,
        effects: &mut Vec<Effect>,
    ) {
        let input = match request {
            LogRequest::Append {
                ticket,
                messages,
                deliver_at_ms,
                body,
            } => {
                if let Some(log) = self.logs.get_mut(&number) {
                    log.bodies.push_back(TailCache::detached(&body));
                }
                Input::Append {
                    ticket,
                    messages,
                    deliver_at_ms,
                    body,
                }
            }
            LogRequest::Read {
                ticket,
                from,
                until,
                entries_max,
                bytes_max,
            } => {
                return self.read(
                    number,
                    Read::range(ticket, from, until, entries_max, bytes_max),
                    effects,
                );
            }
            LogRequest::ReadAt { ticket, positions } => {
                return self.read(number, Read::exactly(ticket, positions), effects);
            }
            other => match translate::input(other) {
                Some(input) => input,
                None => return,
            },
        };
        self.drive(number, effects, |machine, out| {
            machine.handle(now, input, out)
        });
    }

    fn answer(&mut self, now: Now, number: u32, answer: Answer, effects: &mut Vec<Effect>) {
        if let Answer::Created {
            result: Ok(ledger), ..
        } = answer
            && !self.logs.contains_key(&number)
        {
            // The log has ended meanwhile, and nothing will ever name this ledger.
            let call = Call::DeleteLedger { tag: 0, ledger };
            return effects.push(translate::request(call, |tag| join(NOBODY, tag)));
        }
        self.drive(number, effects, |machine, out| {
            machine.answered(now, answer, out)
        });
    }
}

fn not_open(topic: &TopicName) -> LogError {
    LogError::Io(format!("the log of {topic} is not open"))
}

/// No log has this number: whatever is answered to it is passed over.
const NOBODY: u32 = 0;

fn join(number: u32, tag: Tag) -> u64 {
    (u64::from(number) << 32) | u64::from(tag)
}

fn split(ticket: u64) -> (u32, Tag) {
    ((ticket >> 32) as u32, ticket as u32)
}
