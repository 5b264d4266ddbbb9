//! Letters to topics that come over no connection: somebody looks after them, as over HTTP, or wants one for himself.

use super::SimBroker;
use hulse_events::{AdminOp, Policies, SessionEvent, ToTopic, TopicCommand};
use hulse_model::{NamespaceName, Now, SessionId, TopicName};
use hulse_resources::{ResourceOp, ResourceRequest, Step};
use hulse_shard::ShardInput;
use serde_json::Value;

/// Whoever gives tasks, and reads no answer: the door does. (The last numbers of all are those of couriers.)
const ADMIN_SESSION: SessionId = SessionId(u64::MAX / 2);

impl SimBroker {
    /// A topic is to do something.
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

    /// The policies of the namespace that all topics are in.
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

    /// A topic is to go, with all that it holds.
    pub fn delete_topic(&mut self, topic: &TopicName, force: bool) {
        self.last_admin_request_id += 1;
        let request_id = self.last_admin_request_id;
        self.send_to_topic(ToTopic {
            topic: topic.clone(),
            session: ADMIN_SESSION,
            command: TopicCommand::DeleteTopic { request_id, force },
        });
    }

    /// Notes that a topic is being deleted. False: the disk said no, and nothing may be begun.
    pub fn write_deletion_marker(&mut self, topic: &TopicName, now: Now) -> bool {
        let topic = topic.clone();
        let marked = self.run_resource_request(ResourceRequest::RecordIntent { topic }, now);
        marked.is_some()
    }

    /// It is known what became of that.
    pub fn clear_deletion_marker(&mut self, topic: &TopicName, now: Now) {
        let topic = topic.clone();
        // One that stays costs the next start one look at the topic.
        drop(self.run_resource_request(ResourceRequest::ClearIntent { topic }, now));
    }

    /// What an earlier process began is finished, as the program does it: to open a log that is marked is to delete it. Answers how
    /// many there are.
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

    /// Whoever asks waits for the answer.
    fn run_resource_request(&mut self, request: ResourceRequest, now: Now) -> Option<Value> {
        let mut operation = ResourceOp::new(request);
        let mut replies = Vec::new();
        loop {
            match operation.advance(replies) {
                Step::Send(requests) => replies = self.metadata.turn(now.wall, requests),
                Step::Done(response) => return response.ok(),
            }
        }
    }

    /// Puts a letter on the desk.
    pub fn send_to_topic(&mut self, command: ToTopic) {
        let shard_index = self.shard_of(&command.topic);
        self.send_to_shard(shard_index, ShardInput::Command(command));
    }

    /// What topics wrote to a session without a connection.
    pub fn take_events(&mut self, session: SessionId) -> Vec<SessionEvent> {
        self.mailboxes.remove(&session).unwrap_or_default()
    }
}
