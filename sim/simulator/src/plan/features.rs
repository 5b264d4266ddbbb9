//! Features that only some seeds enable: filters, dead-lettering, message TTL and chunking.

use super::{AckMode, ConsumerPlan, KeySharedPolicy, Plan};
use crate::checks::{MessageName, SubscriptionName};
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_io::Rng;
use hulse_model::TopicName;
use hulse_sim_io::SimRng;
use std::time::Duration;

/// Number of distinct values of the color property.
const COLORS: u64 = 3;

/// The subscription that reads dead letters.
const READER: &str = "reader";

/// A subscription's message filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MessageFilter {
    /// Matches all messages.
    #[default]
    All,
    /// Matches messages of one color.
    Color {
        /// The color to match.
        color: u64,
        /// Whether the filter is a subscription property rather than a consumer property.
        on_subscription: bool,
    },
}

impl MessageFilter {
    /// Whether the filter matches a message.
    #[must_use]
    pub fn matches(self, message: MessageName) -> bool {
        match self {
            MessageFilter::All => true,
            MessageFilter::Color { color, .. } => color_of(message) == color,
        }
    }

    /// The filter as a subscription or consumer property, if it is set at that level.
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

/// A subscription's redelivery and dead-letter policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetterPolicy {
    /// Deliveries after which a message is dead-lettered.
    pub deliveries_max: u32,
    /// Backoff before the first redelivery; 0 disables it.
    pub backoff_ms: u64,
    /// Whether the broker creates an initial subscription on the dead-letter topic.
    pub creates_initial_subscription: bool,
}

impl DeadLetterPolicy {
    /// The policy as subscription properties.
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
    /// Picks the features. Dead-lettering and chunking may be combined. TTL excludes both, because
    /// missing messages could not be detected.
    pub(super) fn add_features(&mut self, rng: &mut SimRng) {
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

    pub(super) fn add_filters(&mut self, rng: &mut SimRng) {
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

    fn add_dead_letter_policies(&mut self, rng: &mut SimRng) {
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

    fn add_dead_letter_consumer(&mut self, origin: &SubscriptionName, rng: &mut SimRng) {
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

    pub(super) fn enable_chunking(&mut self, rng: &mut SimRng) {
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
