//! Model-checks permits over every order in which two consumers subscribe, send permits,
//! acknowledge, request redelivery, close and resubscribe. Short sequences are covered
//! exhaustively; `src/tests/random.rs` samples long ones.
//!
//! The checked state machine is the real topic. A state is its observable values plus the steps
//! that led there, which are replayed on a new topic for each transition.

// A separate test binary, because linking stateright would force extra type annotations on other
// tests.
#[path = "../../src/tests/fixture.rs"]
#[expect(dead_code, reason = "the model needs a part of it")]
mod fixture;
#[path = "../../src/tests/log.rs"]
mod log;

use hulse_events::{SessionEvent, SubscriptionType};
use stateright::{Checker, Model, Property};
use std::hash::{Hash, Hasher};
// The shared test fixture imports these from the crate root.
use fixture::{Fixture, entry, subscribe};
use hulse_model::Position;
use hulse_topic::{ProducerNameGenerator, Topic, TopicEffect, TopicInput, TopicSettings};

/// Batch sizes of the initial backlog.
const BATCHES: [i32; 4] = [1, 3, 2, 1];
const CONSUMERS: u64 = 2;
/// Maximum search depth.
const STEPS_MAX: usize = 9;
const UNACKED_PER_CONSUMER_MAX: u64 = 4;
const UNACKED_PER_SUBSCRIPTION_MAX: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Subscribe(u64),
    Close(u64),
    Flow(u64, u32),
    /// Acknowledges the first entry that the consumer holds.
    Ack(u64),
    Redeliver(u64),
}

/// One incarnation of a consumer, as its client and as the broker sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Account {
    session: u64,
    granted: i64,
    /// Sum of the permit costs reported in deliveries.
    emitted: i64,
    available: i64,
    parked: u64,
    is_blocked: bool,
    unacked: u64,
    /// Unacknowledged entries and their permit costs, in order.
    held: Vec<(Position, u32)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Observation {
    accounts: Vec<Account>,
    /// The subscription's unacked message count.
    unacked: u64,
    /// Whether the subscription is blocked. Not derivable from `unacked`, because it only unblocks
    /// below half of the limit.
    is_blocked: bool,
    backlog: u64,
    /// The subscription's delivered message count minus the permit costs of its deliveries.
    uncounted: i64,
    /// Whether a consumer without permits received a delivery.
    is_overdrawn: bool,
    stalled: Option<String>,
}

#[derive(Clone, Debug, Default)]
struct State {
    steps: Vec<Step>,
    seen: Observation,
}

impl PartialEq for State {
    fn eq(&self, other: &State) -> bool {
        self.seen == other.seen
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.seen.hash(state);
    }
}

struct Permits {
    kind: SubscriptionType,
}

impl Permits {
    fn is_individual(&self) -> bool {
        self.kind != SubscriptionType::Failover
    }

    fn replay(&self, steps: &[Step]) -> Observation {
        let mut fixture = Fixture::with(|settings| {
            settings.unacked_per_consumer_max = UNACKED_PER_CONSUMER_MAX;
            settings.unacked_per_subscription_max = UNACKED_PER_SUBSCRIPTION_MAX;
            settings.round_robin_entries_max = 1;
        });
        fixture.producer(900, 1, None);
        // Create the subscription first so that it retains the entries.
        fixture.consumer(800, 1, self.kind);
        for (sequence_id, messages) in (0..).zip(BATCHES) {
            fixture.publish_entry(900, 1, sequence_id, entry(sequence_id, messages));
        }
        fixture.close_consumer(800, 1);
        fixture.events.clear();
        let mut clients = Clients::default();
        steps
            .iter()
            .for_each(|step| clients.apply(*step, self.kind, &mut fixture));
        clients.observe(&fixture)
    }
}

/// The client-side state.
#[derive(Default)]
struct Clients {
    accounts: Vec<Account>,
    emitted: i64,
    is_overdrawn: bool,
}

impl Clients {
    fn apply(&mut self, step: Step, kind: SubscriptionType, fixture: &mut Fixture) {
        match step {
            Step::Subscribe(session) => {
                self.accounts.push(Account {
                    session,
                    granted: 0,
                    emitted: 0,
                    available: 0,
                    parked: 0,
                    is_blocked: false,
                    unacked: 0,
                    held: Vec::new(),
                });
                self.accounts.sort_by_key(|account| account.session);
                let mut add = subscribe(1, kind);
                add.name = format!("c{session}");
                fixture.subscribe(session, add);
                // Only the first consumer's failover delay ends.
                if kind == SubscriptionType::Failover && self.accounts.len() == 1 {
                    fixture.advance(1000);
                }
            }
            Step::Close(session) => {
                self.accounts.retain(|account| account.session != session);
                fixture.close_consumer(session, 1);
            }
            Step::Flow(session, permits) => {
                if let Some(account) = self.account_mut(session) {
                    account.granted += i64::from(permits);
                }
                fixture.flow(session, 1, permits);
            }
            Step::Ack(session) => {
                if let Some(account) = self.account_mut(session) {
                    let (position, _) = account.held.remove(0);
                    fixture.ack(session, 1, &[position]);
                }
            }
            Step::Redeliver(session) => {
                if let Some(account) = self.account_mut(session) {
                    account.held.clear();
                }
                fixture.redeliver(session, 1, &[], None);
            }
        }
        for (session, event) in fixture.take_events() {
            if let SessionEvent::Deliver { deliveries, .. } = event {
                for delivery in deliveries {
                    self.delivered(session, delivery.position, delivery.permits);
                }
            }
        }
    }

    fn delivered(&mut self, session: u64, position: Position, permits: u32) {
        self.emitted += i64::from(permits);
        if let Some(account) = self.account_mut(session) {
            let had = account.granted - account.emitted;
            account.emitted += i64::from(permits);
            account.held.push((position, permits));
            account.held.sort_unstable();
            self.is_overdrawn |= had <= 0;
        }
    }

    fn account_mut(&mut self, session: u64) -> Option<&mut Account> {
        let mut all = self.accounts.iter_mut();
        all.find(|account| account.session == session)
    }

    fn observe(mut self, fixture: &Fixture) -> Observation {
        let stats = fixture.topic.stats();
        let subscription = &stats.subscriptions[0];
        for consumer in &subscription.consumers {
            if let Some(account) = self.account_mut(consumer.session.0) {
                account.available = consumer.permits;
                account.parked = consumer.permits_while_blocked;
                account.is_blocked = consumer.blocked_on_unacked;
                account.unacked = consumer.unacked_messages;
            }
        }
        Observation {
            accounts: self.accounts,
            unacked: subscription.unacked_messages,
            is_blocked: subscription.blocked_on_unacked,
            backlog: subscription.backlog_entries,
            uncounted: subscription.messages_out as i64 - self.emitted,
            is_overdrawn: self.is_overdrawn,
            stalled: fixture
                .topic
                .find_unexplained(hulse_model::Now::at_millis(0))
                .map(|found| format!("{found:?}")),
        }
    }
}

impl Model for Permits {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            seen: self.replay(&[]),
            steps: Vec::new(),
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.steps.len() >= STEPS_MAX {
            return;
        }
        for session in 1..=CONSUMERS {
            let mut all = state.seen.accounts.iter();
            let Some(account) = all.find(|account| account.session == session) else {
                steps.push(Step::Subscribe(session));
                continue;
            };
            steps.push(Step::Close(session));
            // A client with this many outstanding permits sends no more.
            if account.granted - account.emitted < 3 {
                steps.extend([Step::Flow(session, 1), Step::Flow(session, 3)]);
            }
            if !account.held.is_empty() {
                steps.extend([Step::Ack(session), Step::Redeliver(session)]);
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut steps = state.steps.clone();
        steps.push(step);
        let seen = self.replay(&steps);
        Some(State { steps, seen })
    }

    fn properties(&self) -> Vec<Property<Permits>> {
        let mut all = vec![
            Property::always("granted = emitted + available", |_, state: &State| {
                state.seen.accounts.iter().all(|account| {
                    account.granted == account.emitted + account.available + account.parked as i64
                })
            }),
            Property::always("unacked counts add up", |model: &Permits, state: &State| {
                let accounts = &state.seen.accounts;
                let each = accounts.iter().all(|account| {
                    let held = account.held.iter().map(|(_, cost)| u64::from(*cost));
                    // Single-active-consumer subscriptions do not track unacked messages.
                    let held = held.filter(|_| model.is_individual());
                    held.sum::<u64>() == account.unacked
                });
                let sum: u64 = accounts.iter().map(|account| account.unacked).sum();
                each && sum == state.seen.unacked
            }),
            Property::always("delivery totals agree", |_, state: &State| {
                state.seen.uncounted == 0
            }),
            Property::always("nothing is sent without a permit", |_, state: &State| {
                !state.seen.is_overdrawn
            }),
            Property::always(
                "nothing waits while a consumer has permits",
                |_, state: &State| state.seen.stalled.is_none(),
            ),
            Property::sometimes("a batch makes permits negative", |_, state: &State| {
                let mut accounts = state.seen.accounts.iter();
                accounts.any(|account| account.available < 0)
            }),
            Property::sometimes("everything is acknowledged", |_, state: &State| {
                state.seen.backlog == 0
            }),
        ];
        if self.is_individual() {
            all.push(Property::sometimes(
                "a blocked consumer sends permits",
                |_, state: &State| state.seen.accounts.iter().any(|account| account.parked > 0),
            ));
        }
        all
    }
}

fn check(kind: SubscriptionType) {
    let checker = Permits { kind }.checker().spawn_bfs().join();
    checker.assert_properties();
    // Guards against accidentally shrinking the state space.
    assert!(
        checker.unique_state_count() > 1000,
        "{} states",
        checker.unique_state_count()
    );
    println!("{} states", checker.unique_state_count());
}

#[test]
fn shared_permits_balance_in_every_order() {
    check(SubscriptionType::Shared);
}

#[test]
fn key_shared_permits_balance_in_every_order() {
    check(SubscriptionType::KeyShared);
}

#[test]
fn failover_permits_balance_in_every_order() {
    check(SubscriptionType::Failover);
}
