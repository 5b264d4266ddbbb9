//! Permits, model-checked: every order in which two consumers come, grant, acknowledge, give back, leave and come again.
//! (`src/tests/random.rs` tries long lives at random; here short ones are tried without exception.)
//!
//! The machine that is checked is the topic itself. A state is what can be seen of it; the steps that led there are kept
//! beside it, and a new topic takes them again before it takes the next one.

// A program of its own: beside what stateright brings, other tests would have to say more about their types.
#[path = "../src/tests/fixture.rs"]
#[expect(dead_code, reason = "the model needs a part of it")]
mod fixture;
#[path = "../src/tests/log.rs"]
mod log;

use hulse_events::{SessionEvent, SubscriptionType};
use stateright::{Checker, Model, Property};
use std::hash::{Hash, Hasher};
// The made-up world of the topic's own tests finds these here.
use fixture::{Fixture, entry, subscribe};
use hulse_model::Position;
use hulse_topic::{ProducerNameGenerator, Topic, TopicEffect, TopicInput, TopicSettings};

/// Messages of the entries that wait from the beginning.
const BATCHES: [i32; 4] = [1, 3, 2, 1];
const CONSUMERS: u64 = 2;
/// More steps than this are not tried.
const STEPS_MAX: usize = 9;
const UNACKED_PER_CONSUMER_MAX: u64 = 4;
const UNACKED_PER_SUBSCRIPTION_MAX: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Subscribe(u64),
    Close(u64),
    Flow(u64, u32),
    /// The first entry that it holds.
    Ack(u64),
    Redeliver(u64),
}

/// One incarnation of a consumer, as its client and as the broker sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Account {
    session: u64,
    granted: i64,
    /// What the deliveries said that they cost.
    emitted: i64,
    available: i64,
    parked: u64,
    is_blocked: bool,
    unacked: u64,
    /// Entries and what each cost, in order.
    held: Vec<(Position, u32)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Observation {
    accounts: Vec<Account>,
    /// Of the subscription.
    unacked: u64,
    /// Nothing new is read for it. Whether that is so does not follow from `unacked`: it ends below half of the limit.
    is_blocked: bool,
    backlog: u64,
    /// Messages that the subscription counts as delivered, less those that its deliveries cost.
    uncounted: i64,
    /// Something was sent to somebody who had no permit left.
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
        // Somebody has to keep what comes before the first consumer.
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

/// What clients know.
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
            stalled: fixture.topic.find_stalled(),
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
            // A client that asked for so much has no reason to ask for more.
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
            Property::always("what is held adds up", |model: &Permits, state: &State| {
                let accounts = &state.seen.accounts;
                let each = accounts.iter().all(|account| {
                    let held = account.held.iter().map(|(_, cost)| u64::from(*cost));
                    // Who is the only one to get messages may hold as many as there are: nobody counts them.
                    let held = held.filter(|_| model.is_individual());
                    held.sum::<u64>() == account.unacked
                });
                let sum: u64 = accounts.iter().map(|account| account.unacked).sum();
                each && sum == state.seen.unacked
            }),
            Property::always("every total counts the same", |_, state: &State| {
                state.seen.uncounted == 0
            }),
            Property::always("nothing is sent without a permit", |_, state: &State| {
                !state.seen.is_overdrawn
            }),
            Property::always(
                "nothing waits while somebody has permits",
                |_, state: &State| state.seen.stalled.is_none(),
            ),
            Property::sometimes("a batch leads into debt", |_, state: &State| {
                let mut accounts = state.seen.accounts.iter();
                accounts.any(|account| account.available < 0)
            }),
            Property::sometimes("everything is acknowledged", |_, state: &State| {
                state.seen.backlog == 0
            }),
        ];
        if self.is_individual() {
            all.push(Property::sometimes(
                "permits are granted to who is blocked",
                |_, state: &State| state.seen.accounts.iter().any(|account| account.parked > 0),
            ));
        }
        all
    }
}

fn check(kind: SubscriptionType) {
    let checker = Permits { kind }.checker().spawn_bfs().join();
    checker.assert_properties();
    // So that nobody narrows it to nothing.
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
