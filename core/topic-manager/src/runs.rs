//! Runs: consecutive publishes, or consecutive stored entries, of one topic. A run is dispatched with
//! one read, and updates the topic's timers once.

use crate::{ManagerEffect, ManagerInput, TopicManager};
use hulse_events::{LogReply, ToTopic, TopicCommand};
use hulse_model::{Now, TopicName};
use hulse_topic::Topic;

impl TopicManager {
    /// Like [`TopicManager::handle`], for a caller that passes `next` right afterwards.
    pub fn handle_before(
        &mut self,
        now: Now,
        input: ManagerInput,
        next: &ManagerInput,
        effects: &mut Vec<ManagerEffect>,
    ) {
        let is_publish = |to: &ToTopic| matches!(to.command, TopicCommand::Publish(_));
        match input {
            ManagerInput::Command(to)
                if is_publish(&to) && published_to(next) == Some(&to.topic) =>
            {
                self.handle_command(now, to, Topic::handle_in_run, effects)
            }
            ManagerInput::LogReply {
                topic,
                reply: reply @ LogReply::Stored { .. },
            } if stored_in(next) == Some(&topic) => {
                self.handle_log_reply(now, &topic, reply, Topic::handle_in_run, effects)
            }
            input => self.handle(now, input, effects),
        }
    }
}

fn published_to(input: &ManagerInput) -> Option<&TopicName> {
    match input {
        ManagerInput::Command(ToTopic {
            topic,
            command: TopicCommand::Publish(_),
            ..
        }) => Some(topic),
        _ => None,
    }
}

fn stored_in(input: &ManagerInput) -> Option<&TopicName> {
    match input {
        ManagerInput::LogReply {
            topic,
            reply: LogReply::Stored { .. },
        } => Some(topic),
        _ => None,
    }
}
