//! Pages about the properties that people give a topic. A partitioned topic has its own, in its record.

use crate::http::Pages;
use crate::http::admin::{Call, json_of, query_value, refused};
use crate::http::answer::Answer;
use hulse_events::{TaskResult, TopicTask};
use hulse_model::TopicName;
use hulse_resources::Question;
use serde_json::{Map, Value};

/// Properties to be kept, and some to be forgotten (`None`).
type Changes = Vec<(String, Option<String>)>;

impl Pages {
    /// The answer to `…/{topic}/properties`; `None`: there is no such method.
    pub(crate) async fn topic_properties(
        &self,
        method: &str,
        topic: &TopicName,
        call: &Call<'_>,
    ) -> Option<Result<Answer, Answer>> {
        let changes = match method {
            "GET" => return Some(self.properties_of_topic(topic).await),
            "PUT" => json_of(call.body).and_then(|body| pairs(&body)),
            "DELETE" => match query_value(call.query, "key") {
                Some(key) => Ok(vec![(key, None)]),
                None => Err(Answer::refused(412, "name the property with ?key=")),
            },
            _ => return None,
        };
        let changes = match changes {
            Ok(changes) if changes.is_empty() => return Some(Ok(Answer::nothing(204))),
            Ok(changes) => changes,
            Err(answer) => return Some(Err(answer)),
        };
        Some(self.change_properties_of_topic(topic, changes).await)
    }

    async fn properties_of_topic(&self, topic: &TopicName) -> Result<Answer, Answer> {
        if self.parts_of(topic, false).await?.is_some() {
            let topic = topic.clone();
            return Ok(self.told(Question::PartitionedProperties { topic }).await);
        }
        match self.task(topic, TopicTask::TopicProperties).await? {
            TaskResult::Properties { properties, .. } => {
                let pairs = properties.into_iter();
                let all: Map<String, Value> =
                    pairs.map(|(key, value)| (key, value.into())).collect();
                Ok(Answer::json(&all))
            }
            _ => Err(Answer::refused(500, "the topic told no properties")),
        }
    }

    pub(crate) async fn change_properties_of_topic(
        &self,
        topic: &TopicName,
        changes: Changes,
    ) -> Result<Answer, Answer> {
        if self.parts_of(topic, false).await?.is_some() {
            let topic = topic.clone();
            let question = Question::ChangePartitionedProperties { topic, changes };
            let changed = self.house.clerk.ask(question).await;
            changed.map_err(|no| refused(&no))?;
        } else {
            let task = TopicTask::ChangeTopicProperties { changes };
            self.task(topic, task).await?;
        }
        Ok(Answer::nothing(204))
    }
}

/// `{"name": "value"}`; numbers and the like are taken as they are written.
pub(crate) fn pairs(body: &Value) -> Result<Changes, Answer> {
    let wrong = |what: &Value| {
        let text = format!("properties are texts by name, not {what}");
        Answer::refused(400, &text)
    };
    let pairs = match body {
        Value::Null => return Ok(Vec::new()),
        Value::Object(pairs) => pairs.iter(),
        other => return Err(wrong(other)),
    };
    pairs
        .map(|(key, value)| match value {
            Value::String(text) => Ok((key.clone(), Some(text.clone()))),
            Value::Number(_) | Value::Bool(_) => Ok((key.clone(), Some(value.to_string()))),
            other => Err(wrong(other)),
        })
        .collect()
}
