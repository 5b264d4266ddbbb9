//! One managed ledger: an endless log made of ledgers, of which the last one takes entries.
//!
//! A log that is never written to makes no ledger: opening costs one read and one write of its node,
//! the first append makes the first ledger. (Pulsar makes one at once; a client cannot tell.)

use crate::buckets::Buckets;
use crate::cursor_keeper::{CursorKeeper, Wish};
use crate::deleting::Deleting;
use crate::dropping::Dropped;
use crate::forms::ledger_list::LedgerList;
use crate::list_work::Step;
use crate::opening::Opening;
use crate::properties::Properties;
use crate::reading::{self, Run};
use crate::roll::{CurrentLedger, Given};
use crate::settings::Settings;
use crate::storage::{Answer, Fault};
use crate::terminating::Termination;
use crate::trimming::AskedTrim;
use crate::turn::{Effect, Owner, TRIES_MAX, Tags, Turn};
use bytes::Bytes;
use hulse_collections::{SmallMap, prefetch};
use hulse_events::log::{BucketId, CursorRecord, Ticket};
use hulse_events::{LogError, LogReply};
use hulse_model::{Moment, Now, Position, TopicName};
use std::collections::VecDeque;
use std::sync::Arc;

/// What a topic asks of its log; the text of [`hulse_events::LogRequest`] says how it is answered.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    missing_docs,
    reason = "named after the requests of the topic-log seam"
)]
pub enum Input {
    Append {
        ticket: Ticket,
        messages: u32,
        /// When it may be delivered, milliseconds since 1970, if it names a time.
        deliver_at_ms: Option<u64>,
        body: Bytes,
    },
    CreateCursor {
        ticket: Ticket,
        name: String,
        snapshot: Bytes,
    },
    SaveCursor {
        ticket: Ticket,
        name: String,
        record: CursorRecord,
    },
    DeleteCursor {
        ticket: Ticket,
        name: String,
    },
    SetProperties {
        ticket: Ticket,
        changes: Vec<(String, Option<String>)>,
    },
    WriteBucket {
        ticket: Ticket,
        blocks: Vec<Bytes>,
    },
    ReadBlock {
        ticket: Ticket,
        bucket: BucketId,
        block: u32,
    },
    ForgetBuckets {
        buckets: Vec<BucketId>,
    },
    Trim {
        up_to: Position,
        no_subscription: bool,
    },
    TrimNow {
        ticket: Ticket,
        up_to: Position,
        regardless: bool,
        open_too: bool,
    },
    Terminate,
    Delete,
    Close,
}

/// The machine.
#[derive(Debug)]
pub struct ManagedLedger {
    pub(crate) topic: TopicName,
    pub(crate) path: String,
    pub(crate) settings: Arc<Settings>,
    pub(crate) tags: Tags,
    pub(crate) phase: Phase,
    /// The list as it should be; as it is stored unless `unlisted` or a write is under way.
    pub(crate) list: LedgerList,
    /// The version of the list's node.
    pub(crate) version: i64,
    /// The stored list is behind.
    pub(crate) unlisted: bool,
    pub(crate) current: Option<CurrentLedger>,
    pub(crate) step: Step,
    /// Storage failed repeatedly in this step: leave it alone until then.
    pub(crate) paused_until: Option<Moment>,
    /// A ledger is kept by its age alone until then.
    pub(crate) trim_again_at: Option<Moment>,
    /// Appends for which there is no ledger at the moment.
    pub(crate) waiting: VecDeque<Given>,
    /// Appends that came after `Close`, while earlier ones still wait: refused in their turn.
    pub(crate) late: Vec<Ticket>,
    pub(crate) properties: Properties,
    pub(crate) termination: Termination,
    /// Trims that somebody waits for; the first one is under way.
    pub(crate) trims: VecDeque<AskedTrim>,
    /// Ledgers that are no longer in the list.
    pub(crate) dropped: Dropped,
    /// Nobody needs anything up to here.
    pub(crate) consumed: Option<Position>,
    /// That is so because nobody has subscribed yet.
    pub(crate) no_subscription: bool,
    /// Boxed: a tree makes room for eleven at once, and most logs have few.
    pub(crate) cursors: SmallMap<Arc<str>, Box<CursorKeeper>>,
    pub(crate) buckets: Buckets,
    pub(crate) counts: Counts,
    /// It is closed in order to be deleted.
    pub(crate) doomed: bool,
}

/// How a log lives.
#[derive(Debug)]
pub(crate) enum Phase {
    Opening(Opening),
    Open,
    Closing,
    Deleting(Deleting),
    /// Closed, lost, or never opened: nothing is done any more.
    Gone,
}

/// What happened so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Ledgers left for a new one.
    pub rolls: u64,
    /// Ledgers removed because everything in them was consumed.
    pub trims: u64,
}

impl ManagedLedger {
    /// Deletes a log without opening it. What it held may be beyond reading; only its list has to be there.
    #[must_use]
    pub fn raze(
        now: Now,
        topic: &TopicName,
        settings: Arc<Settings>,
        effects: &mut Vec<Effect>,
    ) -> ManagedLedger {
        ManagedLedger {
            doomed: true,
            ..ManagedLedger::open(now, topic, false, settings, effects)
        }
    }

    /// Begins to open the log of a topic; creates it if `create` and its namespace exists. Ends in
    /// the reply `Opened` or `OpenFailed`.
    #[must_use]
    pub fn open(
        now: Now,
        topic: &TopicName,
        create: bool,
        settings: Arc<Settings>,
        effects: &mut Vec<Effect>,
    ) -> ManagedLedger {
        let mut tags = Tags::default();
        let path = ManagedLedger::path_of(topic);
        let mut turn = Turn {
            now,
            tags: &mut tags,
            effects,
        };
        let opening = Opening::begin(&mut turn, path.clone(), create);
        ManagedLedger {
            topic: topic.clone(),
            path,
            settings,
            tags,
            phase: Phase::Opening(opening),
            list: LedgerList::default(),
            version: 0,
            unlisted: false,
            current: None,
            step: Step::Idle,
            paused_until: None,
            trim_again_at: None,
            waiting: VecDeque::new(),
            late: Vec::new(),
            properties: Properties::default(),
            termination: Termination::default(),
            trims: VecDeque::new(),
            dropped: Dropped::default(),
            consumed: None,
            no_subscription: false,
            cursors: SmallMap::default(),
            buckets: Buckets::default(),
            counts: Counts::default(),
            doomed: false,
        }
    }

    /// The metadata path of a topic's list of ledgers.
    #[must_use]
    pub fn path_of(topic: &TopicName) -> String {
        format!("/managed-ledgers/{}", topic.persistence_name())
    }

    /// Nothing more will come of it: closed, lost, or not opened.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        matches!(self.phase, Phase::Gone)
    }

    /// `Opened` was said and nothing has ended it: entries can be read.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Closing)
    }

    /// What happened so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// The ledger that takes entries, if there is one.
    #[must_use]
    pub fn open_ledger(&self) -> Option<i64> {
        self.current.as_ref().map(|current| current.ledger)
    }

    /// The first run of confirmed entries at or after `from` and not after `until`.
    #[must_use]
    pub fn next_run(&self, from: Position, until: Position) -> Option<Run> {
        if !matches!(self.phase, Phase::Open | Phase::Closing) {
            return None;
        }
        let open = self
            .current
            .as_ref()
            .map(|current| (current.ledger, current.confirmed().0));
        reading::next_run(&self.list.ledgers, open, from, until)
    }

    /// From now on other settings hold. What is consumed may go, or has to stay longer, by these.
    pub fn change_settings(
        &mut self,
        now: Now,
        settings: Arc<Settings>,
        effects: &mut Vec<Effect>,
    ) {
        self.settings = settings;
        if self.is_open() {
            self.time_came(now, effects);
        }
    }

    /// Takes what the topic asks.
    pub fn handle(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Append {
                ticket,
                messages,
                deliver_at_ms,
                body,
            } => {
                let given = Given {
                    ticket,
                    messages,
                    deliver_at_ms,
                    body,
                };
                self.append(now, given, effects);
            }
            Input::CreateCursor {
                ticket,
                name,
                snapshot,
            } => {
                self.wish(now, &name, Wish::Create { ticket, snapshot }, effects);
            }
            Input::SaveCursor {
                ticket,
                name,
                record,
            } => self.wish(now, &name, Wish::Save { ticket, record }, effects),
            Input::DeleteCursor { ticket, name } => {
                self.wish(now, &name, Wish::Delete { ticket }, effects)
            }
            Input::SetProperties { ticket, changes } => {
                self.set_properties(now, ticket, changes, effects)
            }
            Input::WriteBucket { ticket, blocks } => {
                self.write_bucket(now, ticket, blocks, effects)
            }
            Input::ReadBlock {
                ticket,
                bucket,
                block,
            } => self.read_block(now, ticket, (bucket, block), effects),
            Input::ForgetBuckets { buckets } => self.forget_buckets(now, &buckets, effects),
            Input::Trim {
                up_to,
                no_subscription,
            } => {
                self.consumed = Some(up_to);
                self.no_subscription = no_subscription;
                self.advance(now, effects);
            }
            Input::TrimNow {
                ticket,
                up_to,
                regardless,
                open_too,
            } => {
                if open_too {
                    self.leave_consumed_ledger(up_to);
                }
                let asked = AskedTrim {
                    ticket,
                    up_to,
                    regardless,
                };
                self.trim_now(now, asked, effects);
            }
            Input::Terminate => self.terminate(now, effects),
            Input::Delete => self.delete(now, effects),
            Input::Close => self.close(now, effects),
        }
    }

    /// Takes an answer of storage.
    pub fn answered(&mut self, now: Now, answer: Answer, effects: &mut Vec<Effect>) {
        let owner = match (&answer, answer.tag()) {
            (_, Some(tag)) => self.tags.take(tag),
            // Nearly all answers are of this kind, and the ledger is looked at in any case.
            (Answer::Appended { ledger, .. }, None) if self.is_current(*ledger) => Some(Owner::Log),
            (Answer::Appended { ledger, .. }, None) => self.tags.writer(*ledger).cloned(),
            _ => None,
        };
        match owner {
            None => {}
            Some(Owner::Broom { ledger, tries }) => {
                self.swept(now, ledger, tries, &answer, effects)
            }
            _ if self.is_gone() => self.sweep_orphan(now, &answer, effects),
            Some(owner) if matches!(self.phase, Phase::Opening(_)) => {
                self.opening_answered(now, &owner, answer, effects)
            }
            Some(Owner::Log) if matches!(self.phase, Phase::Deleting(_)) => {
                self.deleting_answered(now, answer, effects)
            }
            Some(Owner::Log) => match answer {
                Answer::Appended {
                    ledger,
                    entry,
                    result,
                } => self.appended(now, ledger, entry, result, effects),
                answer => self.step_answered(now, answer, effects),
            },
            Some(Owner::Cursor(name)) => self.cursor_answered(now, &name, answer, effects),
            Some(Owner::Bucket) => self.bucket_answered(now, answer, effects),
            Some(Owner::Block(ticket)) => self.block_answered(ticket, answer, effects),
        }
    }

    /// An append to this ledger will be answered soon; see [`shelving::prefetch()`].
    pub fn prefetch_for_answer(&self, ledger: i64) {
        self.list.ledgers.last().into_iter().for_each(prefetch);
        if !self.is_current(ledger)
            && let Some((name, keeper)) = self.cursors.first_key_value()
        {
            prefetch(&**name);
            prefetch(&**keeper);
        }
    }

    fn is_current(&self, ledger: i64) -> bool {
        self.open_ledger() == Some(ledger)
    }

    /// When it wants to be told the time, as things are now.
    #[must_use]
    pub fn wake_at(&self) -> Option<Moment> {
        if self.is_gone() {
            return None;
        }
        let roll = self.current.as_ref().and_then(CurrentLedger::roll_at);
        Moment::earliest(&[roll, self.paused_until, self.trim_again_at])
    }

    /// The time that [`wake_at`](ManagedLedger::wake_at) named has come, or any other.
    pub fn time_came(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Some(current) = &mut self.current
            && current.roll_at().is_some_and(|at| now.moment >= at)
        {
            current.end();
        }
        self.trim_again_at = None;
        self.advance(now, effects);
    }

    /// The log closes or has ended. If this is a ledger that was being made, nothing will ever name it.
    pub(crate) fn sweep_orphan(&mut self, now: Now, answer: &Answer, effects: &mut Vec<Effect>) {
        if let Answer::Created {
            result: Ok(ledger), ..
        } = answer
        {
            let mut turn = Turn {
                now,
                tags: &mut self.tags,
                effects,
            };
            turn.sweep(*ledger, 0);
        }
    }

    fn swept(
        &mut self,
        now: Now,
        ledger: i64,
        tries: u32,
        answer: &Answer,
        effects: &mut Vec<Effect>,
    ) {
        let failed = matches!(answer, Answer::Deleted { result: Err(fault), .. } if !matches!(fault, Fault::Missing(_)));
        if failed && tries + 1 < TRIES_MAX {
            let mut turn = Turn {
                now,
                tags: &mut self.tags,
                effects,
            };
            return turn.sweep(ledger, tries + 1);
        }
        self.dropped.ended(ledger, !failed);
        if !failed {
            self.bucket_gone(ledger);
        }
    }

    /// Somebody else has the log now.
    pub(crate) fn lose_to_another(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let error = LogError::Fenced(self.topic.to_string());
        self.lose(now, error, effects);
    }

    /// Ends everything: what waits fails, and the topic is told.
    pub(crate) fn lose(&mut self, now: Now, error: LogError, effects: &mut Vec<Effect>) {
        self.phase = Phase::Gone;
        self.step = Step::Idle;
        for ticket in self
            .current
            .take()
            .map(|mut current| current.give_up())
            .unwrap_or_default()
        {
            effects.push(Effect::Reply(LogReply::NotStored {
                ticket,
                error: error.clone(),
            }));
        }
        self.fail_waiting(&error, effects);
        self.fail_properties(&error, effects);
        self.give_up_buckets(&error, effects);
        self.fail_trims(&error, effects);
        self.refuse_late(effects);
        self.fail_termination(&error, effects);
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        for keeper in self.cursors.values_mut() {
            keeper.lose(&mut turn, &error);
        }
        self.cursors.clear();
        turn.reply(LogReply::Lost { error });
    }
}
