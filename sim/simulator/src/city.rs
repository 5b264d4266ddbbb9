//! The city: the house, the clients, the connections between them, and the heap of events that is their time.

mod disk_room;
mod house_side;
mod life;
mod mischief;
mod operator;
mod outage;
mod seat_side;
mod slow_disk;

use crate::checks::door::Door;
use crate::checks::lifetimes::Lifetimes;
use crate::checks::once::Places;
use crate::counts::Counts;
use crate::heap::EventHeap;
use crate::history::History;
use crate::house::House;
use crate::link::{Stream, Way};
use crate::plan::Plan;
use crate::power::name_of_sync;
use crate::rivals::Rival;
use crate::seat::{Seat, Surroundings};
use crate::transcript::{Telling, Transcript};
use crate::violation::Violation;
use hulse_io::Dice;
use hulse_model::{Moment, SessionId};
use hulse_sim_io::{SimDice, SimDisk};
pub use mischief::Mischief;
use slow_disk::Writing;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Everything, from one seed.
pub struct City {
    plan: Plan,
    dice: SimDice,
    heap: EventHeap<Event>,
    disk: SimDisk,
    house: Option<House>,
    /// Counts the openings of the house.
    life: u32,
    links: BTreeMap<u64, Link>,
    links_made: u64,
    seats: Vec<SeatAtWork>,
    rivals: Vec<Rival>,
    rival_sessions: u64,
    /// An operator has set some, which he has not taken away.
    has_policies: bool,
    history: History,
    door: Door,
    transcript: Transcript,
    counts: Counts,
    mischief: Mischief,
    calm: bool,
    /// Whether the house is being opened, for those who watch the disk.
    opening: Arc<AtomicBool>,
    syncs: Arc<Mutex<Counts>>,
    skipped_sync: Option<String>,
    /// Whether the next outage takes the process only.
    outage_is_kill: bool,
    /// Others leave only so much of the disk.
    disk_is_limited: bool,
    writing: Writing,
    /// Syncs left out so far.
    skips: Arc<AtomicU64>,
}

struct SeatAtWork {
    seat: Seat,
    link: Option<u64>,
    /// Its application is there.
    has_begun: bool,
}

/// A connection. Its number is also its session's.
struct Link {
    seat: usize,
    life: u32,
    up: Stream,
    down: Stream,
}

#[derive(Clone, Debug)]
enum Event {
    ShardTurn(u32, usize),
    BookieTurn(u32),
    ReaderTurn(u32),
    MetadataTurn(u32),
    PrepareSegment(u32),
    Letters(u32, SessionId),
    SessionWake(u32, SessionId),
    Arrival(u64, Way),
    DesksShutDown(u32),
    SeatWake(usize),
    SeatConnects(usize),
    SeatActs(usize),
    HouseOpens,
    DiskHasRoom,
    DiskWritesAgain,
    LookAtDisk(u32),
    OperatorActs,
    RivalActs(usize),
}

impl City {
    /// A city with an empty disk; nothing happens until it runs.
    #[must_use]
    pub fn new(seed: u64, shards: Option<usize>, mischief: Mischief, telling: Telling) -> City {
        let plan = Plan::of_seed(seed, shards);
        let seats = plan.seats.iter().enumerate();
        let seats = seats.map(|(number, seat)| SeatAtWork {
            seat: Seat::new(&plan, seat, number),
            link: None,
            has_begun: false,
        });
        let history = History {
            places: plan.deduplicates.then(Places::default),
            lifetimes: plan.expires().then(|| Lifetimes::new(plan.message_ttl)),
            ..History::default()
        };
        let door = Door::new(&plan);
        let wanted = plan.topics.last();
        let rivals = (0..plan.rivals).filter_map(|at| Some(Rival::new(wanted?.clone(), at)));
        let mut city = City {
            seats: seats.collect(),
            rivals: rivals.collect(),
            rival_sessions: 0,
            has_policies: false,
            plan,
            dice: SimDice::new(seed),
            heap: EventHeap::default(),
            disk: SimDisk::new(),
            house: None,
            life: 0,
            links: BTreeMap::new(),
            links_made: 0,
            history,
            door,
            transcript: Transcript::new(telling),
            counts: Counts::default(),
            mischief,
            calm: false,
            opening: Arc::new(AtomicBool::new(false)),
            syncs: Arc::new(Mutex::new(Counts::default())),
            skipped_sync: None,
            outage_is_kill: false,
            disk_is_limited: false,
            writing: Writing::default(),
            skips: Arc::new(AtomicU64::new(0)),
        };
        city.transcript.say(
            city.heap.now(),
            format_args!("seed {seed}: {:?}", city.plan),
        );
        let crowds = u64::from(city.plan.has_crowd);
        city.counts.add_many("crowds at a subscription", crowds);
        city.heap.put_after(Duration::ZERO, Event::HouseOpens);
        city.call_operator();
        for rival in 0..city.rivals.len() {
            let soon = Duration::from_millis(2);
            city.heap.put_after(soon, Event::RivalActs(rival));
        }
        for seat in 0..city.seats.len() {
            city.heap
                .put_after(Duration::from_millis(1), Event::SeatConnects(seat));
            city.heap
                .put_after(Duration::from_millis(2), Event::SeatActs(seat));
        }
        city
    }

    /// Lets so much time pass.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let until = self.heap.now().moment.after(duration);
        self.run_until(until, |_| false).map(drop)
    }

    /// Lets time pass until that moment, or until `enough` is true; says whether it was.
    pub(crate) fn run_until(
        &mut self,
        until: Moment,
        enough: impl Fn(&City) -> bool,
    ) -> Result<bool, Violation> {
        while !enough(self) {
            let Some(event) = self.heap.take_next(until) else {
                self.heap.pass_until(until);
                return Ok(false);
            };
            self.happens(event)?;
        }
        Ok(true)
    }

    /// How often what happened.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = self.counts.clone();
        counts.add_many("messages received", self.history.received);
        counts.add_many("messages received again", self.history.received_again);
        counts.add_many("dead letters delivered", self.door.dead_letters.count());
        let (ended, stayed) = self.door.endings.counts();
        counts.add_many("subscriptions ended", ended);
        counts.add_many("subscriptions not ended", stayed);
        let (deleted, refused) = self.door.deletions.counts();
        counts.add_many("topics deleted", deleted);
        counts.add_many("topics not deleted", refused);
        let told = self.door.terminations.count();
        counts.add_many("consumers told of the end", told);
        if let Some(lifetimes) = &self.history.lifetimes {
            counts.add_many("messages expired unseen", lifetimes.count());
        }
        if let Ok(syncs) = self.syncs.lock() {
            counts.add_all(&syncs);
        }
        counts
    }

    /// The counts of the checkers themselves.
    #[must_use]
    pub fn confirmed(&self) -> (u64, u64) {
        (
            self.history.confirmed.confirmed(),
            self.door.acks_confirmed(),
        )
    }

    /// What happened.
    #[must_use]
    pub fn transcript(&self) -> &Transcript {
        &self.transcript
    }

    /// Syncs of this name do nothing from now on, and say that they did; the power goes mostly soon after one.
    pub fn skip_syncs(&mut self, name: String) {
        self.skipped_sync = Some(name.clone());
        let skips = Arc::clone(&self.skips);
        self.watch_syncs(move |sync| {
            let skipped = sync == name;
            skips.fetch_add(u64::from(skipped), Ordering::Relaxed);
            skipped
        });
    }

    /// Counts every sync by name, from now on.
    pub fn count_syncs(&mut self) {
        let counted = Arc::clone(&self.syncs);
        self.watch_syncs(move |name| {
            if let Ok(mut counts) = counted.lock() {
                counts.add(&format!("sync: {name}"));
            }
            false
        });
    }

    fn watch_syncs(&self, skip: impl Fn(&str) -> bool + Send + 'static) {
        let opening = Arc::clone(&self.opening);
        self.disk.disable_sync(Box::new(move |what| {
            name_of_sync(what, opening.load(Ordering::Relaxed)).is_some_and(|name| skip(&name))
        }));
    }

    fn happens(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::HouseOpens => self.open_house()?,
            Event::SeatWake(seat) => self.with_seat(seat, |seat, around| seat.time_came(around))?,
            Event::SeatConnects(seat) => self.seat_connects(seat)?,
            Event::SeatActs(seat) => self.seat_acts(seat)?,
            Event::Arrival(link, Way::Down) => self.arrives_at_seat(link)?,
            Event::Arrival(link, Way::Up) => self.arrives_at_house(link),
            Event::ShardTurn(life, shard) if life == self.life => self.shard_turn(shard)?,
            Event::BookieTurn(life) if life == self.life => {
                self.with_house(|house, _| house.bookie_turn())
            }
            Event::ReaderTurn(life) if life == self.life => self.reader_turn()?,
            Event::MetadataTurn(life) if life == self.life => {
                self.with_house(|house, now| house.metadata_turn(now))
            }
            Event::PrepareSegment(life) if life == self.life => self.prepare_segment(),
            Event::DesksShutDown(life) if life == self.life => self.shut_down_desks(),
            Event::OperatorActs => self.operator_acts(),
            Event::RivalActs(number) => self.rival_acts(number),
            Event::DiskHasRoom => self.disk_has_room(),
            Event::DiskWritesAgain => self.disk_writes_again(),
            Event::LookAtDisk(life) if life == self.life => self.look_at_disk(),
            Event::Letters(life, session) if life == self.life => {
                self.with_house(|house, now| house.letters_came(session, now));
            }
            Event::SessionWake(life, session) if life == self.life => {
                self.with_house(|house, now| house.time_came(session, now));
            }
            // Of a house that has died.
            _ => return Ok(()),
        }
        self.notice_outage()?;
        self.notice_end()?;
        self.do_what_house_wants()
    }

    fn with_seat(
        &mut self,
        number: usize,
        act: impl FnOnce(&mut Seat, &mut Surroundings<'_>) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let Some(at) = self.seats.get_mut(number) else {
            return Ok(());
        };
        let mut around = Surroundings {
            now: self.heap.now(),
            dice: &mut self.dice,
            history: &mut self.history,
            counts: &mut self.counts,
            calm: self.calm,
            number,
            transcript: &mut self.transcript,
        };
        act(&mut at.seat, &mut around)?;
        self.do_what_seat_wants(number)
    }

    fn say(&mut self, what: fmt::Arguments<'_>) {
        self.transcript.say(self.heap.now(), what);
    }

    /// A while that differs each time, at most so long.
    fn a_while(&mut self, most: Duration) -> Duration {
        Duration::from_nanos(self.dice.below(most.as_nanos() as u64 + 1))
    }
}
