//! Letters to topics that come over no connection: somebody looks after them, as over HTTP, or wants one for himself.

use super::House;
use hulse_events::{Policies, SessionLetter, ToTopic, TopicLetter, TopicTask};
use hulse_model::{NamespaceName, Now, SessionId, TopicName};
use hulse_resources::{Errand, Question, Step};
use hulse_shard::ShardInput;
use serde_json::Value;

/// Whoever gives tasks, and reads no answer: the door does. (The last numbers of all are those of couriers.)
const OPERATOR: SessionId = SessionId(u64::MAX / 2);

impl House {
    /// A topic is to do something.
    pub fn give_task(&mut self, topic: &TopicName, task: TopicTask) {
        self.tasks_given += 1;
        self.write_to_topic(ToTopic {
            topic: topic.clone(),
            session: OPERATOR,
            letter: TopicLetter::DoTask {
                request_id: self.tasks_given,
                task: Box::new(task),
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
            self.tell_desk(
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
        self.tasks_given += 1;
        let request_id = self.tasks_given;
        self.write_to_topic(ToTopic {
            topic: topic.clone(),
            session: OPERATOR,
            letter: TopicLetter::DeleteTopic { request_id, force },
        });
    }

    /// Notes that a topic is being deleted. False: the disk said no, and nothing may be begun.
    pub fn note_deletion(&mut self, topic: &TopicName, now: Now) -> bool {
        let topic = topic.clone();
        let noted = self.ask_directory(Question::NoteUnfinished { topic }, now);
        noted.is_some()
    }

    /// It is known what became of that.
    pub fn forget_deletion(&mut self, topic: &TopicName, now: Now) {
        let topic = topic.clone();
        // One that stays costs the next start one look at the topic.
        drop(self.ask_directory(Question::ForgetUnfinished { topic }, now));
    }

    /// What an earlier process began is finished, as the program does it: to open a log that is marked is to delete it. Answers how
    /// many there are.
    pub fn finish_deletions(&mut self, now: Now) -> u64 {
        let noted = self.ask_directory(Question::Unfinished, now);
        let noted = noted.as_ref().and_then(Value::as_array);
        let names = noted.into_iter().flatten();
        let names = names.filter_map(|noted| noted.get("topic")?.as_str());
        let topics: Vec<TopicName> = names
            .filter_map(|name| TopicName::parse(name).ok())
            .collect();
        for topic in &topics {
            self.give_task(topic, TopicTask::Open);
        }
        topics.len() as u64
    }

    /// Whoever asks waits for the answer.
    fn ask_directory(&mut self, question: Question, now: Now) -> Option<Value> {
        let mut errand = Errand::new(question);
        let mut replies = Vec::new();
        loop {
            match errand.go_on(replies) {
                Step::Ask(requests) => replies = self.metadata.turn(now.wall, requests),
                Step::Done(answer) => return answer.ok(),
            }
        }
    }

    /// Puts a letter on the desk.
    pub fn write_to_topic(&mut self, letter: ToTopic) {
        let desk = self.desk_of(&letter.topic);
        self.tell_desk(desk, ShardInput::Letter(letter));
    }

    /// What topics wrote to a session without a connection.
    pub fn take_mail(&mut self, session: SessionId) -> Vec<SessionLetter> {
        self.mail.remove(&session).unwrap_or_default()
    }
}
