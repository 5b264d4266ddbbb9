//! The reference model: what must, may and must not be delivered, in messages rather than entries.
//!
//! It is told only what clients and operators see. They cannot know when a request takes effect, so
//! it keeps when each was sent and answered, and claims only what holds for every time in between.
//!
//! | File | Knows |
//! | --- | --- |
//! | `messages` | What was sent and confirmed, and where it is stored |
//! | `subscriptions` | What was acknowledged, and what is therefore still *owed* |
//! | `deliveries` | Whether a delivery is allowed |
//! | `changes` | Deletions, seeks, restores and other requests that take something away |
//! | `control` | What a pause, a skip, a release and a redrive must do |
//! | `transactions` | The outcome of each |
//! | `table` | What a compacted view holds |

mod changes;
mod control;
mod deliveries;
mod messages;
mod subscriptions;
mod table;
mod transactions;

pub use changes::{Answer, Effect, Scope};
pub use deliveries::{DELAY_TICK, Delivery, Session};
pub use messages::{
    CHUNK_TIMEOUT, Content, Log, MessageId, Place, Position, Receipt, TOPICS, topic_name,
};
pub use subscriptions::{Subscription, SubscriptionKind};
pub use transactions::acks_in_order;

use crate::exceptions::Known;
use crate::plan::Plan;
use std::collections::BTreeMap;
use std::time::Duration;

/// A violation, with the exception that explains it.
#[derive(Debug, PartialEq)]
pub struct Finding {
    pub check: &'static str,
    pub text: String,
    pub known: Option<Known>,
}

pub struct Model {
    plan: Plan,
    now: Duration,
    messages: Vec<messages::Message>,
    logs: BTreeMap<Log, messages::LogState>,
    subscriptions: Vec<subscriptions::SubscriptionState>,
    changes: Vec<changes::Change>,
    transactions: Vec<transactions::Transaction>,
    has_redriven: bool,
    findings: Vec<Finding>,
}

impl Model {
    pub fn new(plan: Plan) -> Model {
        Model {
            plan,
            now: Duration::ZERO,
            messages: Vec::new(),
            logs: BTreeMap::new(),
            subscriptions: Vec::new(),
            changes: Vec::new(),
            transactions: Vec::new(),
            has_redriven: false,
            findings: Vec::new(),
        }
    }

    /// Sets the time of the next observation, and returns it. No two have the same.
    pub fn advance(&mut self, now: Duration) -> Duration {
        self.now = now.max(self.now + Duration::from_nanos(1));
        self.now
    }

    pub fn now(&self) -> Duration {
        self.now
    }

    pub fn take_findings(&mut self) -> Vec<Finding> {
        std::mem::take(&mut self.findings)
    }

    fn find(&mut self, check: &'static str, text: String, known: Option<Known>) {
        self.findings.push(Finding { check, text, known });
    }
}

#[cfg(test)]
mod tests;
