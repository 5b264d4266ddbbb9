//! Checks that no two brokers hold live leases on one topic, and follows each topic from owner to
//! owner with a [`ShardChecker`].
//!
//! A broker whose lease has expired serves its clients until it learns of that, or until the next
//! owner fences its ledgers. The checker sees only the latest owner. What clients receive from a
//! former one is checked by their [`History`](crate::history::History).

use super::shard_checker::ShardChecker;
use crate::plan::Plan;
use crate::violation::Violation;
use hulse_events::{ToTopic, TopicCommand};
use hulse_model::Bundle;
use std::collections::BTreeSet;

/// The name of this check.
pub const CHECK: &str = "two owners";

/// Checks the leases that brokers use and that exist in the metadata store. Each comes with its
/// broker's instance.
///
/// # Errors
/// The bundles of two brokers overlap.
pub fn check_leases(leases: &[(u32, &Bundle)]) -> Result<(), Violation> {
    for (at, (broker, bundle)) in leases.iter().enumerate() {
        for (other_broker, other) in &leases[..at] {
            if broker != other_broker
                && bundle.namespace == other.namespace
                && bundle.range.overlaps(other.range)
            {
                let text = format!(
                    "broker {broker} serves {bundle} while broker {other_broker} serves {other}"
                );
                return Err(Violation::new(CHECK, text));
            }
        }
    }
    Ok(())
}

/// The latest owner of one topic.
#[derive(Debug)]
pub struct TopicOwner {
    /// The checks on that owner's commands and events.
    pub checker: ShardChecker,
    instance: Option<u32>,
    /// The owner's bundles that contain the topic: two during a split, none after a release.
    bundles: BTreeSet<Bundle>,
    generation: u32,
}

impl TopicOwner {
    /// A topic that has had no owner.
    #[must_use]
    pub fn new(plan: &Plan) -> TopicOwner {
        TopicOwner {
            checker: ShardChecker::new(plan),
            instance: None,
            bundles: BTreeSet::new(),
            generation: 0,
        }
    }

    /// The instance of the broker that acquired the topic last.
    #[must_use]
    pub fn instance(&self) -> Option<u32> {
        self.instance
    }

    /// Whether that broker has neither begun to release the topic nor exited.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        !self.bundles.is_empty()
    }

    /// The number of owners so far.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Records that the topic's shard got a live lease. `is_released` tells whether the previous
    /// owner has stopped working on the topic. Returns false if the owner is the same as before.
    pub fn on_acquired(&mut self, instance: u32, bundle: &Bundle, is_released: bool) -> bool {
        let is_new = self.instance != Some(instance) || !self.is_serving();
        if is_new {
            self.checker.on_broker_exit();
            if !is_released {
                self.checker.model.forget_backlogs();
            }
            self.instance = Some(instance);
            self.generation += 1;
            self.bundles.clear();
        }
        self.bundles.insert(bundle.clone());
        is_new
    }

    /// Records that the topic's shard was told to release a bundle.
    pub fn on_release(&mut self, instance: u32, bundle: &Bundle) {
        if self.instance == Some(instance) {
            self.bundles.remove(bundle);
        }
    }

    /// Records the exit of any broker.
    pub fn on_broker_exit(&mut self, instance: u32) {
        if self.instance == Some(instance) {
            self.bundles.clear();
        }
    }

    /// Records a command at any broker. `topic` is its index in the plan.
    pub fn on_command(&mut self, instance: u32, topic: usize, command: &ToTopic) {
        if self.instance == Some(instance) {
            self.checker.on_command(topic, command);
        } else if matches!(command.command, TopicCommand::Seek { .. }) {
            self.checker.on_seek_elsewhere(topic);
        }
    }
}

#[cfg(test)]
mod tests;
