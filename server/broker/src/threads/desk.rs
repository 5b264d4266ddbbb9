//! The thread of a desk, and whoever stands in for it: take what waits, one turn, hand out all of it.

use super::desk_inbox::{DeskInbox, StandIn};
use super::journal::JournalDoor;
use super::metadata::{Asker, MetadataParcel, MetadataQueue};
use super::reports::Reports;
use crate::asks::Asks;
use crate::counters::{Counters, add};
use crate::fate::Fate;
use crate::house;
use crate::registry::Registry;
use hulse_model::{Moment, Now};
use hulse_os_io::OsClock;
use hulse_os_io::clock::thread_worked;
use hulse_shard::{Shard, ShardAsk, ShardInput, ShardOutputs};
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// A turn that has taken so long is the last portion's.
const TURN_ENDS_AFTER: Duration = Duration::from_micros(500);

/// How long a turn is meant to take at most.
const TURN_MAX: Duration = Duration::from_millis(1);

/// Inputs between two looks at the clock.
const INPUTS_AT_ONCE: usize = 16;

/// What a desk's thread needs.
pub struct DeskPremises {
    /// What waits for it.
    pub inbox: Arc<DeskInbox>,
    /// What waits for each desk, this one included: couriers write to topics of all shards.
    pub desks: Vec<Arc<DeskInbox>>,
    /// Where its letters go.
    pub registry: Arc<Registry>,
    /// Where its entries go, and where old ones come from.
    pub journal: JournalDoor,
    /// Where small truths are kept.
    pub metadata: Arc<MetadataQueue>,
    /// Who waits for answers about the shard.
    pub asks: Arc<Asks>,
    /// The only clock.
    pub clock: OsClock,
    /// For the metrics page.
    pub counters: Arc<Counters>,
}

/// A desk, at which one thread sits at a time: its own, or one that stands in for it.
struct Desk {
    premises: DeskPremises,
    fate: Fate,
    work: Mutex<Work>,
}

/// What the one who sits there works with.
struct Work {
    shard: Shard,
    inputs: Vec<ShardInput>,
    outputs: ShardOutputs,
    reports: Reports,
    leaving: bool,
}

/// Starts the thread. It ends when `Shutdown` was asked and all is saved.
pub fn start(
    fate: &Fate,
    number: usize,
    shard: Shard,
    premises: DeskPremises,
) -> io::Result<JoinHandle<()>> {
    let desk = Arc::new(Desk {
        premises,
        fate: fate.clone(),
        work: Mutex::new(Work {
            shard,
            inputs: Vec::new(),
            outputs: ShardOutputs::default(),
            reports: Reports::default(),
            leaving: false,
        }),
    });
    let stand_in: Weak<Desk> = Arc::downgrade(&desk);
    desk.premises.inbox.introduce(stand_in);
    // Its first turn need not wait for a visitor: there may be something to do for topics that sleep.
    desk.premises.inbox.reply([ShardInput::TimeCame]);
    fate.spawn(&format!("hulse-desk-{number}"), move || desk.work())
}

impl Desk {
    fn work(&self) {
        let inbox = &self.premises.inbox;
        loop {
            inbox.wait(|| self.wants_letters());
            // Broken by somebody who stood in, and who has told fate: the process ends.
            let Ok(mut work) = self.work.lock() else {
                break;
            };
            self.turn(&mut work);
            if work.leaving && work.shard.is_idle() {
                break;
            }
        }
        inbox.close();
    }

    fn wants_letters(&self) -> bool {
        let backlog = self.premises.journal.backlog_bytes();
        self.premises.inbox.wants_letters(backlog)
    }

    /// Takes what waits, decides, hands out all of it. True if something is left for the desk's thread.
    fn turn(&self, work: &mut Work) -> bool {
        let premises = &self.premises;
        let letters_wanted = self.wants_letters();
        premises.inbox.take(&mut work.inputs, letters_wanted);
        let now = house::read(&premises.clock);
        if !work.inputs.is_empty() || is_due(work.outputs.wake_at, now) {
            let is_last = |input| matches!(input, &ShardInput::Ask(ShardAsk::Shutdown));
            work.leaving |= work.inputs.iter().any(is_last);
            add(&premises.counters.desk_inputs, work.inputs.len() as u64);
            premises.take_turns(&mut work.shard, &mut work.inputs, &mut work.outputs);
            let reports = work.outputs.reports.drain(..).map(|(_, text)| text);
            work.reports
                .say(now.moment, reports, |text| tracing::warn!("{text}"));
        }
        let alarm = work.outputs.wake_at;
        let alarm = alarm.map(|moment| house::instant_of(&premises.clock, moment));
        premises.inbox.set_alarm(alarm) || work.leaving
    }
}

impl StandIn for Desk {
    fn stand_in(&self) -> bool {
        // A connection's task would swallow a panic; the process must end with it.
        let done = self.fate.watch("desk's stand-in", || {
            let mut work = self.work.try_lock().ok()?;
            Some(self.turn(&mut work))
        });
        if done == Some(Some(true)) {
            self.premises.inbox.call();
        }
        matches!(done, Some(Some(_)))
    }
}

impl DeskPremises {
    /// Decides about all inputs, in as many turns as it takes: nobody's answer waits until the last one is thought of, and
    /// who wants to be woken is, between two turns.
    fn take_turns(
        &self,
        shard: &mut Shard,
        inputs: &mut Vec<ShardInput>,
        outputs: &mut ShardOutputs,
    ) {
        let mut portion = Vec::new();
        let mut waiting = inputs.drain(..);
        loop {
            let now = house::read(&self.clock);
            let (began, worked_before) = (Instant::now(), thread_worked());
            if is_due(outputs.wake_at, now) {
                portion.push(ShardInput::TimeCame);
            }
            loop {
                portion.extend(waiting.by_ref().take(INPUTS_AT_ONCE));
                shard.turn(now, &mut portion, outputs);
                if waiting.len() == 0 || began.elapsed() >= TURN_ENDS_AFTER {
                    break;
                }
            }
            self.hand_out(outputs);
            // Of a long one only the work counts: on a busy machine others had the processor meanwhile.
            let took = match began.elapsed() {
                took if took > TURN_MAX => thread_worked().saturating_sub(worked_before),
                took => took,
            };
            self.counters.desk_turn.record(took);
            if waiting.len() == 0 {
                return;
            }
        }
    }

    fn hand_out(&self, outputs: &mut ShardOutputs) {
        // The disk first: it takes longest.
        if !outputs.bookie.is_empty() {
            self.journal
                .send(std::mem::take(&mut outputs.bookie), &self.inbox);
        }
        if !outputs.metadata.is_empty() {
            let requests = std::mem::take(&mut outputs.metadata);
            let asker = Asker::Desk(Arc::clone(&self.inbox));
            // The store outlives the desks; were it gone, the process would be ending.
            self.metadata.push(MetadataParcel { requests, asker });
        }
        for (shard, input) in outputs.between.drain(..) {
            if let Some(desk) = self.desks.get(shard.index()) {
                desk.reply([input]);
            }
        }
        self.registry.hand_out(outputs.letters.drain(..));
        for answer in outputs.answers.drain(..) {
            self.asks.answer(answer);
        }
    }
}

fn is_due(wake_at: Option<Moment>, now: Now) -> bool {
    wake_at.is_some_and(|moment| moment <= now.moment)
}
