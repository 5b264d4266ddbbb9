//! Topic commands that bypass connections: admin operations, as from the REST API, and exclusive
//! producers.

use super::SimBroker;
use hulse_events::{AdminOp, Policies, ToTopic, TopicCommand};
use hulse_model::{NamespaceName, Now, SessionId, TopicName};
use hulse_resources::{ResourceOp, ResourceRequest, Step};
use hulse_shard::ShardInput;
use hulse_topic::Topic;
use serde_json::Value;

/// Session id for admin operations. Only the shard checker reads the responses. The highest ids
/// belong to dead-letter producers.
const ADMIN_SESSION: SessionId = SessionId(u64::MAX / 2);

impl SimBroker {
    /// Sends an admin operation to a topic.
    pub fn send_admin_op(&mut self, topic: &TopicName, op: AdminOp) {
        self.last_admin_request_id += 1;
        self.send_to_topic(ToTopic {
            topic: topic.clone(),
            session: ADMIN_SESSION,
            command: TopicCommand::Admin {
                request_id: self.last_admin_request_id,
                op: Box::new(op),
            },
        });
    }

    /// Sets the policies of the namespace that contains all topics.
    pub fn set_policies(&mut self, policies: &Policies) {
        for number in 0..self.shards.len() {
            let Ok(namespace) = NamespaceName::parse("public/default") else {
                return;
            };
            let policies = Box::new(policies.clone());
            self.send_to_shard(
                number,
                ShardInput::PoliciesChanged {
                    namespace,
                    policies,
                },
            );
        }
    }

    /// Requests the deletion of a topic and its data.
    pub fn delete_topic(&mut self, topic: &TopicName, force: bool) {
        self.last_admin_request_id += 1;
        let request_id = self.last_admin_request_id;
        self.send_to_topic(ToTopic {
            topic: topic.clone(),
            session: ADMIN_SESSION,
            command: TopicCommand::DeleteTopic { request_id, force },
        });
    }

    /// Records that a topic is being deleted. Returns false if the write failed, in which case the
    /// deletion must not start.
    pub fn write_deletion_marker(&mut self, topic: &TopicName, now: Now) -> bool {
        let topic = topic.clone();
        let marked = self.run_resource_request(ResourceRequest::RecordIntent { topic }, now);
        marked.is_some()
    }

    /// Removes the marker once the deletion's outcome is known.
    pub fn clear_deletion_marker(&mut self, topic: &TopicName, now: Now) {
        let topic = topic.clone();
        // A leftover marker only makes the next start open the topic once.
        drop(self.run_resource_request(ResourceRequest::ClearIntent { topic }, now));
    }

    /// Completes interrupted deletions as the real server does: opening a log that is marked
    /// deleted deletes it. Returns their number.
    pub fn finish_deletions(&mut self, now: Now) -> u64 {
        let marked = self.run_resource_request(ResourceRequest::Intents, now);
        let marked = marked.as_ref().and_then(Value::as_array);
        let names = marked.into_iter().flatten();
        let names = names.filter_map(|marked| marked.get("topic")?.as_str());
        let topics: Vec<TopicName> = names
            .filter_map(|name| TopicName::parse(name).ok())
            .collect();
        for topic in &topics {
            self.send_admin_op(topic, AdminOp::Open);
        }
        topics.len() as u64
    }

    /// Runs a metadata operation synchronously.
    fn run_resource_request(&mut self, request: ResourceRequest, now: Now) -> Option<Value> {
        let mut operation = ResourceOp::new(request);
        let mut replies = Vec::new();
        loop {
            match operation.advance(replies) {
                Step::Send(requests) => replies = self.metadata.step(now.wall, requests),
                Step::Done(response) => return response.ok(),
            }
        }
    }

    /// A topic, if it is loaded.
    #[must_use]
    pub fn topic(&self, name: &TopicName) -> Option<&Topic> {
        self.shards[self.shard_of(name)].shard.manager().topic(name)
    }

    /// Queues a command at the topic's shard.
    pub fn send_to_topic(&mut self, command: ToTopic) {
        let shard_index = self.shard_of(&command.topic);
        self.send_to_shard(shard_index, ShardInput::Command(command));
    }
}
