//! What a seed decides before anything happens: who is there, and what they will do.

mod chores;
mod crowd;
mod endings;
mod limits;
mod wishes;

use crate::checks::SubscriptionName;
use crate::link::Weather;
pub use chores::Chore;
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_io::Dice;
use hulse_model::TopicName;
use hulse_sim_io::SimDice;
pub use limits::Limits;
use std::time::Duration;
pub use wishes::{DeadLetterWish, Wants, color_of};

/// Everything that a seed decides.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Desks.
    pub shards: usize,
    /// Topics, by number: those that clients write to, then those for dead letters.
    pub topics: Vec<TopicName>,
    /// Clients, each with one connection at a time.
    pub seats: Vec<SeatPlan>,
    /// All subscriptions.
    pub subscriptions: Vec<SubscriptionName>,
    /// How the network is.
    pub weather: Weather,
    /// How long a turn of a desk or a disk may be waited for.
    pub turn_delay: Duration,
    /// Size of a segment, bytes.
    pub segment_bytes: u32,
    /// Memory for young entries, bytes; small, so that entries are read from the disk too.
    pub cache_bytes: usize,
    /// Entries after which a ledger is left for a new one.
    pub ledger_entries_max: i64,
    /// Records after which a cursor's ledger is left for a new one.
    pub cursor_ledger_entries_max: i64,
    /// Snapshots up to so many bytes are kept in the cursor's node.
    pub node_snapshot_bytes_max: usize,
    /// Keys are shared out by a ring; otherwise by halves.
    pub uses_ring: bool,
    /// What is sent twice is stored once.
    pub deduplicates: bool,
    /// Messages that a consumer may hold unacknowledged.
    pub unacked_per_consumer_max: u64,
    /// Messages that all consumers of a subscription may hold unacknowledged.
    pub unacked_per_subscription_max: u64,
    /// What is older counts as acknowledged; zero: nothing does.
    pub message_ttl: Duration,
    /// What topics may keep.
    pub limits: Limits,
    /// Very many consumers share a subscription.
    pub has_crowd: bool,
    /// The disk stands still now and then.
    pub has_slow_disk: bool,
    /// So many clients want the last topic for themselves; most seeds have none.
    pub rivals: usize,
    /// What an operator does; most seeds have none.
    pub chores: Vec<Chore>,
    /// A subscription that is ended again and again.
    pub fickle: Option<SubscriptionName>,
    /// A topic that is terminated some day.
    pub terminated: Option<usize>,
    /// A topic that is deleted again and again.
    pub short_lived: Option<usize>,
}

/// A client.
#[derive(Clone, Debug, Default)]
pub struct SeatPlan {
    /// Its producers.
    pub producers: Vec<ProducerPlan>,
    /// Its consumers.
    pub consumers: Vec<ConsumerPlan>,
}

/// A producer.
#[derive(Clone, Debug)]
pub struct ProducerPlan {
    /// Over all clients.
    pub number: usize,
    /// The topic's number.
    pub topic: usize,
    /// Most messages in an entry; 1: it does not batch.
    pub batch_max: u64,
    /// Entries without a receipt at a time.
    pub pending_max: usize,
    /// Bytes of a message.
    pub message_bytes: usize,
    /// Whether it chose its own name.
    pub has_name: bool,
    /// How many keys its messages have; 0: none.
    pub keys: u64,
    /// Out of a hundred sends, so many are to be delivered later.
    pub delayed_of_hundred: u64,
    /// Out of a hundred sends, so many are one message in several chunks.
    pub chunked_of_hundred: u64,
    /// Its messages say a color, for those who filter by it.
    pub has_colors: bool,
}

/// A consumer.
#[derive(Clone, Debug)]
pub struct ConsumerPlan {
    /// Over all clients.
    pub number: usize,
    /// What it subscribes to.
    pub subscription: SubscriptionName,
    /// How it is shared.
    pub kind: SubscriptionType,
    /// Where a new subscription begins.
    pub initial_position: InitialPosition,
    /// How it acknowledges.
    pub acks: AckHabit,
    /// Permits that it keeps granted.
    pub permits: u32,
    /// 0 is best.
    pub priority_level: i32,
    /// How it wants keys shared out (Key_Shared).
    pub keys: KeyHabit,
    /// Which messages it wants; all consumers of a subscription want the same.
    pub wants: Wants,
    /// What becomes of those that are given back again and again, if the subscription says so.
    pub dead_letters: Option<DeadLetterWish>,
    /// Its topic has the dead letters of this subscription: nobody's order, and messages of another topic.
    pub reads_dead_letters_of: Option<SubscriptionName>,
    /// It unsubscribes now and then. What its subscription has to get is known at the desk's door only, where it is known
    /// when the subscription ended.
    pub is_fickle: bool,
}

/// How a consumer wants keys shared out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHabit {
    /// The broker divides them, and messages of a key come in order.
    InOrder,
    /// The broker divides them, and nobody cares for the order.
    OutOfOrder,
    /// It takes these slots, from the first to the last.
    Sticky((i32, i32)),
}

/// How a consumer acknowledges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckHabit {
    /// Entry by entry, in any order.
    Individual,
    /// Message by message, with sets for parts of batches.
    BatchIndex,
    /// Up to a message.
    Cumulative,
}

impl Plan {
    /// The plan of a seed; `shards` overrules it, if given.
    #[must_use]
    pub fn of_seed(seed: u64, shards: Option<usize>) -> Plan {
        let dice = &mut SimDice::new(seed ^ 0x0070_6c61_6e00_0000);
        let rolled = if dice.chance(1, 2) { 1 } else { 3 };
        let topics = 1 + dice.below(3) as usize;
        let mut plan = Plan {
            shards: shards.unwrap_or(rolled),
            topics: (0..topics).filter_map(topic_name).collect(),
            seats: (0..2 + dice.below(3))
                .map(|_| SeatPlan::default())
                .collect(),
            subscriptions: Vec::new(),
            weather: Weather {
                delay_min: Duration::from_micros(20),
                delay_spread: Duration::from_micros([50, 500, 5_000][dice.below(3) as usize]),
                splits_of_eight: dice.below(4),
            },
            turn_delay: Duration::from_micros([20, 300, 3_000][dice.below(3) as usize]),
            segment_bytes: [16, 32, 64][dice.below(3) as usize] * 1024,
            cache_bytes: [0, 2, 64][dice.below(3) as usize] * 1024,
            ledger_entries_max: [20, 200, 1000][dice.below(3) as usize],
            cursor_ledger_entries_max: [10, 100, 10_000][dice.below(3) as usize],
            node_snapshot_bytes_max: [0, 40, 16 * 1024][dice.below(3) as usize],
            uses_ring: dice.chance(1, 2),
            deduplicates: dice.chance(1, 3),
            unacked_per_consumer_max: [30, 150, 50_000][dice.below(3) as usize],
            unacked_per_subscription_max: [100, 200_000][dice.below(2) as usize],
            message_ttl: Duration::ZERO,
            limits: Limits::of_seed(seed),
            has_crowd: false,
            has_slow_disk: SimDice::new(seed ^ 0x736c_6f77_0000).chance(1, 8),
            rivals: 0,
            chores: Vec::new(),
            fickle: None,
            terminated: None,
            short_lived: None,
        };
        plan.place_producers(dice);
        plan.place_consumers(dice);
        plan.add_wishes(dice);
        plan.gather_crowd(seed);
        plan.invite_rivals(seed);
        plan.hire_operator(seed);
        plan.choose_fickle(seed);
        plan.choose_last_words(seed);
        plan.choose_short_lived(seed);
        plan
    }

    fn place_producers(&mut self, dice: &mut SimDice) {
        let producers = self.topics.len() + dice.below(2) as usize;
        for number in 0..producers {
            // Somebody always sends a lot at a time, so that a seed is worth its name.
            let size = if number == 0 { 2 } else { dice.below(3) };
            let batch_max = [1, 8, 80][size as usize];
            let producer = ProducerPlan {
                number,
                topic: number % self.topics.len(),
                batch_max,
                pending_max: 1 + dice.below(6) as usize,
                // A batch fits into an entry of the smallest segment.
                message_bytes: [10, 20, 2400 / batch_max as usize][dice.below(3) as usize],
                has_name: dice.chance(1, 2),
                keys: [0, 3, 30][dice.below(3) as usize],
                delayed_of_hundred: [0, 0, 5][dice.below(3) as usize],
                chunked_of_hundred: 0,
                has_colors: false,
            };
            let seat = dice.below(self.seats.len() as u64) as usize;
            self.seats[seat].producers.push(producer);
        }
    }

    fn place_consumers(&mut self, dice: &mut SimDice) {
        let mut number = 0;
        for topic in 0..self.topics.len() {
            for letter in ["a", "b"].iter().take(1 + dice.below(2) as usize) {
                let subscription = SubscriptionName {
                    topic,
                    name: (*letter).into(),
                };
                self.place_subscription(&subscription, &mut number, dice);
                self.subscriptions.push(subscription);
            }
        }
    }

    fn place_subscription(
        &mut self,
        subscription: &SubscriptionName,
        number: &mut usize,
        dice: &mut SimDice,
    ) {
        let kind = SubscriptionType::ALL[dice.below(4) as usize];
        let consumers = match kind {
            SubscriptionType::Exclusive => 1,
            SubscriptionType::KeyShared => 2 + dice.below(3),
            _ => 1 + dice.below(3),
        };
        let initial_position = if dice.chance(3, 4) {
            InitialPosition::Earliest
        } else {
            InitialPosition::Latest
        };
        let sharing = dice.below(4);
        for at in 0..consumers {
            let acks = match (dice.below(3), kind) {
                (0, _) => AckHabit::Individual,
                (1, SubscriptionType::Exclusive | SubscriptionType::Failover) => {
                    AckHabit::Cumulative
                }
                _ => AckHabit::BatchIndex,
            };
            let consumer = ConsumerPlan {
                number: *number,
                subscription: subscription.clone(),
                kind,
                initial_position,
                acks,
                permits: [5, 50, 300][dice.below(3) as usize],
                priority_level: dice.below(2) as i32,
                keys: match sharing {
                    0 => KeyHabit::Sticky(part_of_slots(at, consumers)),
                    1 => KeyHabit::OutOfOrder,
                    _ => KeyHabit::InOrder,
                },
                wants: Wants::Everything,
                dead_letters: None,
                reads_dead_letters_of: None,
                is_fickle: false,
            };
            *number += 1;
            let seat = dice.below(self.seats.len() as u64) as usize;
            self.seats[seat].consumers.push(consumer);
        }
    }

    /// Whether messages come to an end by themselves.
    #[must_use]
    pub fn expires(&self) -> bool {
        !self.message_ttl.is_zero()
    }

    /// Names of a topic's subscriptions.
    pub fn subscriptions_of(&self, topic: &TopicName) -> impl Iterator<Item = &str> {
        let number = self.topic_number(topic).unwrap_or(usize::MAX);
        let names = self.subscriptions.iter();
        let names = names.filter(move |name| name.topic == number);
        names.map(|name| &*name.name)
    }

    /// The number of a topic.
    #[must_use]
    pub fn topic_number(&self, name: &TopicName) -> Option<usize> {
        self.topics.iter().position(|topic| topic == name)
    }
}

/// All slots are shared out among consumers that say which they take.
fn part_of_slots(at: u64, of: u64) -> (i32, i32) {
    const SLOTS: u64 = 65_536;
    let border = |at: u64| i32::try_from(SLOTS * at / of).unwrap_or(0);
    (border(at), border(at + 1) - 1)
}

fn topic_name(number: usize) -> Option<TopicName> {
    TopicName::parse(&format!("persistent://public/default/topic-{number}")).ok()
}
