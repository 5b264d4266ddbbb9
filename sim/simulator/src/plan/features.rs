//! What only some seeds have: filters, dead letters, messages that live for a while, messages in chunks.

use super::{AckMode, ConsumerPlan, KeySharedPolicy, Plan};
use crate::checks::{MessageName, SubscriptionName};
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_io::Rng;
use hulse_model::TopicName;
use hulse_sim_io::SimDice;
use std::time::Duration;

/// Colors that messages have.
const COLORS: u64 = 3;

/// The subscription that reads dead letters.
const READER: &str = "reader";

/// Which messages a subscription wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MessageFilter {
    /// All.
    #[default]
    All,
    /// Those of one color.
    Color {
        /// Which.
        color: u64,
        /// The subscription keeps the filter; otherwise its consumers bring it.
        on_subscription: bool,
    },
}

impl MessageFilter {
    /// Whether that one is among them.
    #[must_use]
    pub fn matches(self, message: MessageName) -> bool {
        match self {
            MessageFilter::All => true,
            MessageFilter::Color { color, .. } => color_of(message) == color,
        }
    }

    /// The filter that says it, if it is among the properties of the subscription, or of its consumers.
    pub fn property(self, of_subscription: bool) -> Option<(String, String)> {
        match self {
            MessageFilter::Color {
                color,
                on_subscription,
            } if on_subscription == of_subscription => {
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
pub struct DeadLetterPolicy {
    /// After so many deliveries one is given up.
    pub deliveries_max: u32,
    /// How long it rests before the second one, milliseconds; 0: not at all.
    pub backoff_ms: u64,
    /// The subscription there is to be made before the first one comes.
    pub creates_initial_subscription: bool,
}

impl DeadLetterPolicy {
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
        if self.creates_initial_subscription {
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
    pub(super) fn add_features(&mut self, rng: &mut SimDice) {
        self.add_filters(rng);
        match rng.below(8) {
            0 => {
                self.message_ttl = Duration::from_millis([200, 600][rng.below(2) as usize]);
                self.deduplicates = false;
            }
            1..=2 => self.add_dead_letter_policies(rng),
            3..=4 => self.enable_chunking(rng),
            5 => {
                self.add_dead_letter_policies(rng);
                self.enable_chunking(rng);
            }
            _ => {}
        }
    }

    fn add_filters(&mut self, rng: &mut SimDice) {
        for subscription in self.subscriptions.clone() {
            if !rng.chance(1, 5) {
                continue;
            }
            let filter = MessageFilter::Color {
                color: rng.below(COLORS),
                on_subscription: rng.chance(1, 2),
            };
            self.consumers_of(&subscription)
                .for_each(|consumer| consumer.filter = filter);
            let producers = self
                .clients
                .iter_mut()
                .flat_map(|client| &mut client.producers);
            for producer in producers.filter(|producer| producer.topic == subscription.topic) {
                producer.has_colors = true;
                // A batch still fits into an entry of the smallest segment.
                producer.message_bytes = producer.message_bytes.min(20);
            }
        }
    }

    fn add_dead_letter_policies(&mut self, rng: &mut SimDice) {
        for subscription in self.subscriptions.clone() {
            let mut consumers = self.consumers_of(&subscription);
            let is_shared = consumers.any(|item| {
                matches!(
                    item.kind,
                    SubscriptionType::Shared | SubscriptionType::KeyShared
                )
            });
            drop(consumers);
            if !is_shared {
                continue;
            }
            let policy = DeadLetterPolicy {
                deliveries_max: 1 + rng.below(3) as u32,
                backoff_ms: [0, 5, 60][rng.below(3) as usize],
                creates_initial_subscription: rng.chance(1, 2),
            };
            self.consumers_of(&subscription)
                .for_each(|consumer| consumer.dead_letters = Some(policy));
            self.add_dead_letter_consumer(&subscription, rng);
        }
    }

    /// Somebody reads the dead letters of a subscription.
    fn add_dead_letter_consumer(&mut self, origin: &SubscriptionName, rng: &mut SimDice) {
        let name = self.topics.get(origin.topic).map(TopicName::as_str);
        let name = name.map(|topic| TopicName::parse(&format!("{topic}-{}-DLQ", origin.name)));
        let Some(Ok(name)) = name else { return };
        let subscription = SubscriptionName {
            topic: self.topics.len(),
            name: READER.into(),
        };
        self.topics.push(name);
        self.subscriptions.push(subscription.clone());
        let number = self
            .clients
            .iter()
            .map(|client| client.consumers.len())
            .sum();
        let reader = ConsumerPlan {
            number,
            subscription,
            kind: [SubscriptionType::Shared, SubscriptionType::Exclusive][rng.below(2) as usize],
            initial_position: InitialPosition::Earliest,
            acks: AckMode::Individual,
            permits: 20,
            priority_level: 0,
            keys: KeySharedPolicy::InOrder,
            filter: MessageFilter::All,
            dead_letters: None,
            reads_dead_letters_of: Some(origin.clone()),
            is_recreated: false,
        };
        let client = rng.below(self.clients.len() as u64) as usize;
        self.clients[client].consumers.push(reader);
    }

    fn enable_chunking(&mut self, rng: &mut SimDice) {
        let producers = self
            .clients
            .iter_mut()
            .flat_map(|client| &mut client.producers);
        for producer in producers {
            producer.chunked_percent = [0, 5, 30][rng.below(3) as usize];
        }
    }

    pub(super) fn consumers_of<'a>(
        &'a mut self,
        subscription: &'a SubscriptionName,
    ) -> impl Iterator<Item = &'a mut ConsumerPlan> {
        let all = self
            .clients
            .iter_mut()
            .flat_map(|client| &mut client.consumers);
        all.filter(move |consumer| consumer.subscription == *subscription)
    }
}
