//! What only some seeds have: filters, dead letters, messages that live for a while, messages in chunks.

use super::{AckHabit, ConsumerPlan, KeyHabit, Plan};
use crate::checks::{MessageName, SubscriptionName};
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_io::Dice;
use hulse_model::TopicName;
use hulse_sim_io::SimDice;
use std::time::Duration;

/// Colors that messages have.
const COLORS: u64 = 3;

/// The subscription that reads dead letters.
const READER: &str = "reader";

/// Which messages a subscription wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wants {
    /// All.
    #[default]
    Everything,
    /// Those of one color.
    Color {
        /// Which.
        color: u64,
        /// The subscription keeps the filter; otherwise its consumers bring it.
        is_kept: bool,
    },
}

impl Wants {
    /// Whether that one is among them.
    #[must_use]
    pub fn has(self, message: MessageName) -> bool {
        match self {
            Wants::Everything => true,
            Wants::Color { color, .. } => color_of(message) == color,
        }
    }

    /// The filter that says it, if it is among the properties of the subscription, or of its consumers.
    pub fn property(self, of_subscription: bool) -> Option<(String, String)> {
        match self {
            Wants::Color { color, is_kept } if is_kept == of_subscription => {
                let filter = format!("properties.c == '{color}'");
                Some(("hulse.filter".to_owned(), filter))
            }
            _ => None,
        }
    }
}

/// The color of a message.
#[must_use]
pub fn color_of(message: MessageName) -> u64 {
    message.number % COLORS
}

/// What a subscription wants done with messages that are given back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetterWish {
    /// After so many deliveries one is given up.
    pub deliveries_max: u32,
    /// How long it rests before the second one, milliseconds; 0: not at all.
    pub backoff_ms: u64,
    /// The subscription there is to be made before the first one comes.
    pub makes_reader: bool,
}

impl DeadLetterWish {
    /// As properties of the subscription.
    #[must_use]
    pub fn properties(&self) -> Vec<(String, String)> {
        let mut pairs = vec![(
            "hulse.dead-letter.max-deliveries",
            self.deliveries_max.to_string(),
        )];
        if self.backoff_ms > 0 {
            pairs.push(("hulse.redelivery.backoff-ms", self.backoff_ms.to_string()));
        }
        if self.makes_reader {
            let name = READER.to_owned();
            pairs.push(("hulse.dead-letter.initial-subscription", name));
        }
        let owned = |(key, value): (&str, String)| (key.to_owned(), value);
        pairs.into_iter().map(owned).collect()
    }
}

impl Plan {
    /// Each in some seeds only, and dead letters and chunks together in others. Where messages come to an end by themselves,
    /// nobody could say which of these is missing.
    pub(super) fn add_wishes(&mut self, dice: &mut SimDice) {
        self.wish_for_colors(dice);
        match dice.below(8) {
            0 => {
                self.message_ttl = Duration::from_millis([200, 600][dice.below(2) as usize]);
                self.deduplicates = false;
            }
            1..=2 => self.wish_for_dead_letters(dice),
            3..=4 => self.cut_messages(dice),
            5 => {
                self.wish_for_dead_letters(dice);
                self.cut_messages(dice);
            }
            _ => {}
        }
    }

    fn wish_for_colors(&mut self, dice: &mut SimDice) {
        for subscription in self.subscriptions.clone() {
            if !dice.chance(1, 5) {
                continue;
            }
            let wants = Wants::Color {
                color: dice.below(COLORS),
                is_kept: dice.chance(1, 2),
            };
            self.consumers_of(&subscription)
                .for_each(|consumer| consumer.wants = wants);
            let producers = self.seats.iter_mut().flat_map(|seat| &mut seat.producers);
            for producer in producers.filter(|producer| producer.topic == subscription.topic) {
                producer.has_colors = true;
                // A batch still fits into an entry of the smallest segment.
                producer.message_bytes = producer.message_bytes.min(20);
            }
        }
    }

    fn wish_for_dead_letters(&mut self, dice: &mut SimDice) {
        for subscription in self.subscriptions.clone() {
            let mut consumers = self.consumers_of(&subscription);
            let shares = consumers.any(|one| {
                matches!(
                    one.kind,
                    SubscriptionType::Shared | SubscriptionType::KeyShared
                )
            });
            drop(consumers);
            if !shares {
                continue;
            }
            let wish = DeadLetterWish {
                deliveries_max: 1 + dice.below(3) as u32,
                backoff_ms: [0, 5, 60][dice.below(3) as usize],
                makes_reader: dice.chance(1, 2),
            };
            self.consumers_of(&subscription)
                .for_each(|consumer| consumer.dead_letters = Some(wish));
            self.place_reader(&subscription, dice);
        }
    }

    /// Somebody reads the dead letters of a subscription.
    fn place_reader(&mut self, of: &SubscriptionName, dice: &mut SimDice) {
        let name = self.topics.get(of.topic).map(TopicName::as_str);
        let name = name.map(|topic| TopicName::parse(&format!("{topic}-{}-DLQ", of.name)));
        let Some(Ok(name)) = name else { return };
        let subscription = SubscriptionName {
            topic: self.topics.len(),
            name: READER.into(),
        };
        self.topics.push(name);
        self.subscriptions.push(subscription.clone());
        let number = self.seats.iter().map(|seat| seat.consumers.len()).sum();
        let reader = ConsumerPlan {
            number,
            subscription,
            kind: [SubscriptionType::Shared, SubscriptionType::Exclusive][dice.below(2) as usize],
            initial_position: InitialPosition::Earliest,
            acks: AckHabit::Individual,
            permits: 20,
            priority_level: 0,
            keys: KeyHabit::InOrder,
            wants: Wants::Everything,
            dead_letters: None,
            reads_dead_letters_of: Some(of.clone()),
            is_fickle: false,
        };
        let seat = dice.below(self.seats.len() as u64) as usize;
        self.seats[seat].consumers.push(reader);
    }

    fn cut_messages(&mut self, dice: &mut SimDice) {
        let producers = self.seats.iter_mut().flat_map(|seat| &mut seat.producers);
        for producer in producers {
            producer.chunked_of_hundred = [0, 5, 30][dice.below(3) as usize];
        }
    }

    pub(super) fn consumers_of<'a>(
        &'a mut self,
        subscription: &'a SubscriptionName,
    ) -> impl Iterator<Item = &'a mut ConsumerPlan> {
        let all = self.seats.iter_mut().flat_map(|seat| &mut seat.consumers);
        all.filter(move |consumer| consumer.subscription == *subscription)
    }
}
