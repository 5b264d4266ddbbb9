//! Read-only views of a topic: statistics, lag, `why` explanations and leak detection.

pub(crate) mod details;
pub(crate) mod lag;
pub(crate) mod leak_check;
pub(crate) mod snapshot;
pub(crate) mod storage;
pub(crate) mod traffic;
mod transactions;
pub(crate) mod unloaded;
pub(crate) mod why;

use crate::admission_queue::AdmissionQueue;
use crate::backlog::BacklogView;
use crate::config::TopicConfig;
use crate::ledgers::Ledgers;
use crate::publish::Publisher;
use crate::subscription::Subscriptions;
use hulse_transactions::Coordinator;

/// Read access to all components of a topic.
pub(crate) struct Inspector<'a> {
    config: &'a TopicConfig,
    ledgers: &'a Ledgers,
    publisher: &'a Publisher,
    subscriptions: &'a Subscriptions,
    backlog: BacklogView<'a>,
    coordinator: Option<&'a Coordinator>,
}

impl<'a> Inspector<'a> {
    pub fn new(
        config: &'a TopicConfig,
        ledgers: &'a Ledgers,
        publisher: &'a Publisher,
        subscriptions: &'a Subscriptions,
        backlog: BacklogView<'a>,
        coordinator: Option<&'a Coordinator>,
    ) -> Inspector<'a> {
        Inspector {
            config,
            ledgers,
            publisher,
            subscriptions,
            backlog,
            coordinator,
        }
    }
}

impl Inspector<'_> {
    /// Asserts all invariants that hold between inputs.
    pub(crate) fn check(&self, admissions: &AdmissionQueue) {
        self.publisher.check(self.config, admissions);
        self.subscriptions.check();
    }
}
