//! Runs: consecutive publishes, or consecutive stored entries, of one topic. A run finds its topic once, is
//! dispatched with one read, and updates the topic's timers once.

use crate::{ManagerEffect, ManagerInput, TopicManager};
use hulse_events::{LogReply, ToTopic, TopicCommand};
use hulse_model::{Now, TopicName};
use hulse_topic::TopicInput;

/// What the inputs of a run have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunKey<'a> {
    is_publish: bool,
    topic: &'a TopicName,
}

impl RunKey<'_> {
    /// The topic of the run.
    #[must_use]
    pub fn topic(&self) -> &TopicName {
        self.topic
    }
}

impl ManagerInput {
    /// Consecutive inputs with the same key form a run.
    #[must_use]
    #[inline]
    pub fn run_key(&self) -> Option<RunKey<'_>> {
        match self {
            ManagerInput::Command(ToTopic {
                topic,
                command: TopicCommand::Publish(_),
                ..
            }) => Some(RunKey {
                is_publish: true,
                topic,
            }),
            ManagerInput::LogReply {
                topic,
                reply: LogReply::Stored { .. },
            } => Some(RunKey {
                is_publish: false,
                topic,
            }),
            _ => None,
        }
    }
}

impl TopicManager {
    /// Like [`TopicManager::handle`] for each input of a run of this topic.
    pub fn handle_run(
        &mut self,
        now: Now,
        name: &TopicName,
        mut run: impl ExactSizeIterator<Item = ManagerInput>,
        effects: &mut Vec<ManagerEffect>,
    ) {
        let mut latency = std::mem::take(&mut self.publish_latency);
        self.with_topic(name, effects, |topic, topic_effects| {
            while let Some(input) = run.next() {
                let input = match input {
                    ManagerInput::Command(ToTopic {
                        session, command, ..
                    }) => TopicInput::Command { session, command },
                    ManagerInput::LogReply { reply, .. } => {
                        if let Some(since) = topic.oldest_append_since() {
                            latency.record(since, now.instant);
                        }
                        TopicInput::Log(reply)
                    }
                    _ => unreachable!("Invariant: only publishes and stored entries form runs"),
                };
                if run.len() > 0 {
                    topic.handle_in_run(now, input, topic_effects);
                } else {
                    topic.handle(now, input, topic_effects);
                }
            }
        });
        self.publish_latency = latency;
        // Inputs are left if the topic is not loaded.
        for input in run {
            self.handle(now, input, effects);
        }
    }
}
