//! Pages about the subscriptions of a topic. A partitioned topic's page does the same to all its partitions.

use super::messages;
use crate::http::Pages;
use crate::http::admin::{Call, is_forced, is_true, json_of};
use crate::http::answer::Answer;
use hulse_entry_filter::{Filter, PROPERTY};
use hulse_events::{Expiry, RefusalCode, SeekTarget, TaskResult, TopicTask, Which};
use hulse_model::name::url_decode;
use hulse_model::{AckSet, Position, TopicName};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

impl Pages {
    /// The answer to a path below a topic that is about subscriptions; `None`: it is none of these.
    pub(super) async fn subscription_page(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
        call: &Call<'_>,
    ) -> Option<Answer> {
        let answer = match *rest {
            ["subscriptions"] if method == "GET" => self.subscriptions(topic).await,
            ["all_subscription", "expireMessages", seconds] if method == "POST" => {
                match seconds.parse() {
                    Ok(seconds) => self.expire_everywhere(topic, seconds).await,
                    Err(_) => return None,
                }
            }
            ["subscription", name, ref what @ ..] => {
                let Some(name) = url_decode(name) else {
                    let text = format!("'{name}' is not a URL-encoded subscription name");
                    return Some(Answer::refused(412, &text));
                };
                return self.one(method, topic, &name, what, call).await;
            }
            _ => return None,
        };
        Some(answer)
    }

    async fn one(
        &self,
        method: &str,
        topic: &TopicName,
        name: &str,
        what: &[&str],
        call: &Call<'_>,
    ) -> Option<Answer> {
        let subscription = name.to_owned();
        let result = match (method, what) {
            ("PUT", []) => self.subscribe(topic, name, call).await,
            ("DELETE", []) => self.unsubscribe(topic, name, is_forced(call)).await,
            ("POST", ["skip_all"]) => {
                let entries = None;
                let task = TopicTask::Skip {
                    subscription,
                    entries,
                };
                self.everywhere(topic, name, &task).await
            }
            ("POST", ["skip", count]) => match count.parse() {
                Ok(count) => self.skip(topic, name, count).await,
                Err(_) => Err(no_number(count)),
            },
            ("POST", ["expireMessages", seconds]) => match seconds.parse() {
                Ok(seconds) => self.expire(topic, name, seconds).await,
                Err(_) => Err(no_number(seconds)),
            },
            ("POST", ["expireMessages"]) => self.expire_to(topic, name, call).await,
            ("POST", ["resetcursor", time]) => match time.parse::<i64>() {
                Ok(time) => {
                    // Before 1970 there is nothing.
                    let target = SeekTarget::Time(u64::try_from(time).unwrap_or(0));
                    let task = TopicTask::Seek {
                        subscription,
                        target,
                    };
                    self.everywhere(topic, name, &task).await
                }
                Err(_) => Err(no_number(time)),
            },
            ("POST", ["resetcursor"]) => self.reset(topic, name, call).await,
            ("GET", ["position", n]) => match n.parse() {
                Ok(n) => self.peek(topic, subscription, n).await,
                Err(_) => Err(no_number(n)),
            },
            ("GET", ["properties"]) => self.properties(topic, name).await,
            ("PUT", ["properties"]) => match properties_of(call.body) {
                Ok(properties) => {
                    let task = TopicTask::SetProperties {
                        subscription,
                        properties,
                    };
                    self.everywhere(topic, name, &task).await
                }
                Err(answer) => Err(answer),
            },
            ("GET", ["replicatedSubscriptionStatus"]) => self.replicated(topic, name).await,
            ("POST", ["replicatedSubscriptionStatus"]) => match json_of(call.body) {
                Ok(value) => {
                    let task = TopicTask::SetReplicated {
                        subscription,
                        is_replicated: value == Value::Bool(true),
                    };
                    let answer = self.everywhere(topic, name, &task).await;
                    answer.map(|answer| answer.with_notice(Some(NOT_REPLICATED.to_owned())))
                }
                Err(answer) => Err(answer),
            },
            _ => return None,
        };
        Some(result.unwrap_or_else(|answer| answer))
    }

    async fn subscriptions(&self, topic: &TopicName) -> Answer {
        let parts = match self.parts_of(topic, false).await {
            Ok(parts) => parts,
            Err(answer) => return answer,
        };
        let mut names = BTreeSet::new();
        let has_parts = parts.is_some();
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            match self.close_figures(&part).await {
                Ok(figures) => {
                    let all = figures.stats.subscriptions;
                    names.extend(all.into_iter().map(|subscription| subscription.name));
                }
                // Somebody has deleted this partition alone.
                Err(answer) if has_parts && answer.is_not_found() => {}
                Err(answer) => return answer,
            }
        }
        Answer::json(&names)
    }

    async fn subscribe(
        &self,
        topic: &TopicName,
        name: &str,
        call: &Call<'_>,
    ) -> Result<Answer, Answer> {
        let body = json_of(call.body)?;
        let position = match position_of(&body) {
            Some(position) => position,
            None if names_no_place(&body) => Position::LATEST,
            None => return Err(no_position()),
        };
        let properties = match body.get("properties") {
            Some(properties) => pairs_of(properties)?,
            None => Vec::new(),
        };
        let is_replicated = is_true(call.query, "replicated");
        let task = TopicTask::Subscribe {
            subscription: name.to_owned(),
            start: SeekTarget::Id(position, None),
            properties,
            is_replicated,
        };
        let parts = self.parts_of(topic, true).await?;
        let mut made = false;
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            made |= self.task(&part, task.clone()).await? == TaskResult::Done;
        }
        match made {
            true => {
                let notice = is_replicated.then(|| NOT_REPLICATED.to_owned());
                Ok(Answer::nothing(204).with_notice(notice))
            }
            false => Err(Answer::refused(
                409,
                "Subscription already exists for topic",
            )),
        }
    }

    async fn unsubscribe(
        &self,
        topic: &TopicName,
        name: &str,
        force: bool,
    ) -> Result<Answer, Answer> {
        let parts = self.parts_of(topic, false).await?;
        let is_partitioned = parts.is_some();
        let (mut is_deleted, mut is_missing, mut refused) = (false, false, None);
        // All are asked, also behind one that refuses or has it no more: nothing may be left that cannot be deleted.
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            let task = TopicTask::Unsubscribe {
                subscription: name.to_owned(),
                force,
            };
            match self.finder.task(&part, task).await {
                Ok(_) => is_deleted = true,
                Err(no) if is_partitioned && no.is_missing_topic() => {}
                Err(no) if is_partitioned && no.code == RefusalCode::SubscriptionNotFound => {
                    is_missing = true;
                }
                Err(no) => refused = refused.or(Some(Answer::of_topic(topic, &no))),
            }
        }
        match refused {
            Some(answer) => Err(answer),
            None if is_missing || !is_deleted => {
                Err(Answer::refused(404, "Subscription not found"))
            }
            None => Ok(Answer::nothing(204)),
        }
    }

    /// Does it to the topic, or to all its partitions.
    async fn everywhere(
        &self,
        topic: &TopicName,
        name: &str,
        task: &TopicTask,
    ) -> Result<Answer, Answer> {
        let Some(parts) = self.parts_of(topic, false).await? else {
            self.task(topic, task.clone()).await?;
            return Ok(Answer::nothing(204));
        };
        // Not something done to some and then an error, where it can be known before.
        for (part, _) in self.properties_in(parts, name).await? {
            self.task(&part, task.clone()).await?;
        }
        Ok(Answer::nothing(204))
    }

    /// What each of these topics says of a subscription. Somebody may have deleted some partitions alone, but one has to be there.
    async fn properties_in(
        &self,
        parts: Vec<TopicName>,
        name: &str,
    ) -> Result<Vec<(TopicName, TaskResult)>, Answer> {
        let (mut there, mut missing) = (Vec::new(), None);
        for part in parts {
            let subscription = name.to_owned();
            let task = TopicTask::Properties { subscription };
            match self.finder.task(&part, task).await {
                Ok(said) => there.push((part, said)),
                Err(no) if no.is_missing_topic() => {
                    missing = Some(self.refusal_of(&part, &no).await)
                }
                Err(no) => return Err(self.refusal_of(&part, &no).await),
            }
        }
        missing.filter(|_| there.is_empty()).map_or(Ok(there), Err)
    }

    async fn skip(&self, topic: &TopicName, name: &str, count: u64) -> Result<Answer, Answer> {
        let no = "Skip messages on a partitioned topic is not allowed";
        self.expect_one(topic, no).await?;
        let task = TopicTask::Skip {
            subscription: name.to_owned(),
            entries: Some(count),
        };
        self.task(topic, task).await?;
        Ok(Answer::nothing(204))
    }

    async fn expire(&self, topic: &TopicName, name: &str, seconds: u64) -> Result<Answer, Answer> {
        let parts = self.parts_of(topic, false).await?;
        let has_parts = parts.is_some();
        let mut refused = None;
        // A partition without it, or one that somebody has deleted, keeps no other from it.
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            let task = TopicTask::Expire {
                subscription: name.to_owned(),
                until: Expiry::OlderThanSeconds(seconds),
            };
            let no = match self.finder.task(&part, task).await {
                Ok(TaskResult::NotDone) => not_issued(&part, name),
                Err(no) if !(has_parts && no.is_missing_topic()) => Answer::of_topic(&part, &no),
                Ok(_) | Err(_) => continue,
            };
            refused = refused.or(Some(no));
        }
        refused.map_or(Ok(Answer::nothing(204)), Err)
    }

    async fn expire_to(
        &self,
        topic: &TopicName,
        name: &str,
        call: &Call<'_>,
    ) -> Result<Answer, Answer> {
        let no = "Expire message at position is not supported for partitioned-topic";
        self.expect_one(topic, no).await?;
        let body = json_of(call.body)?;
        let Some(position) = position_of(&body) else {
            return Err(no_position());
        };
        let is_excluded = body.get("excluded") == Some(&Value::Bool(true));
        let is_whole = match batch_index_of(&body) {
            // Whatever is named goes. What comes behind it in the same batch keeps the entry.
            Some(index) => {
                let next = self.in_batch(topic, position, index, !is_excluded).await?;
                !matches!(next, SeekTarget::Id(at, _) if at == position)
            }
            None => !is_excluded,
        };
        let task = TopicTask::Expire {
            subscription: name.to_owned(),
            until: Expiry::To(match is_whole {
                true => position,
                false => position.before(),
            }),
        };
        match self.task(topic, task).await? {
            TaskResult::NotDone => {
                let text = format!(
                    "Expire message by position not issued on topic {topic} for subscription {name} due to ongoing message \
                     expiration not finished or invalid message position provided."
                );
                Err(Answer::refused(409, &text))
            }
            _ => Ok(Answer::nothing(204)),
        }
    }

    async fn expire_everywhere(&self, topic: &TopicName, seconds: u64) -> Answer {
        let parts = match self.parts_of(topic, false).await {
            Ok(parts) => parts,
            Err(answer) => return answer,
        };
        let mut refused = None;
        let has_parts = parts.is_some();
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            let subscriptions = match self.close_figures(&part).await {
                Ok(figures) => figures.stats.subscriptions,
                // Somebody has deleted this partition alone.
                Err(answer) if has_parts && answer.is_not_found() => continue,
                Err(answer) => return answer,
            };
            for subscription in subscriptions.iter().filter(|found| found.is_durable) {
                // One that cannot keeps no other from it.
                if let Err(answer) = self.expire(&part, &subscription.name, seconds).await {
                    refused = refused.or(Some(answer));
                }
            }
        }
        refused.unwrap_or_else(|| Answer::nothing(204))
    }

    async fn reset(
        &self,
        topic: &TopicName,
        name: &str,
        call: &Call<'_>,
    ) -> Result<Answer, Answer> {
        let no = "Reset-cursor at position is not allowed for partitioned-topic";
        self.expect_one(topic, no).await?;
        let body = json_of(call.body)?;
        let Some(position) = position_of(&body) else {
            return Err(no_position());
        };
        let is_excluded = body.get("excluded") == Some(&Value::Bool(true));
        let target = match batch_index_of(&body) {
            Some(index) => self.in_batch(topic, position, index, is_excluded).await?,
            None if is_excluded && position.entry != i64::MAX => {
                SeekTarget::Id(position.after(), None)
            }
            None => SeekTarget::Id(position, None),
        };
        let task = TopicTask::Seek {
            subscription: name.to_owned(),
            target,
        };
        self.task(topic, task).await?;
        Ok(Answer::nothing(204))
    }

    /// Where a message of a batch is; where there is no such entry or it is no batch, the entry counts.
    async fn in_batch(
        &self,
        topic: &TopicName,
        position: Position,
        index: i64,
        is_excluded: bool,
    ) -> Result<SeekTarget, Answer> {
        let task = TopicTask::Read(Which::At(position));
        let size = match self.task(topic, task).await? {
            TaskResult::Entry(Some(entry)) => messages::batch_size(&entry),
            _ => None,
        };
        let first = u32::try_from(index).unwrap_or(u32::MAX);
        let first = first.saturating_add(u32::from(is_excluded));
        Ok(match size {
            None if is_excluded => SeekTarget::Id(position.after(), None),
            Some(size) if first >= size => SeekTarget::Id(position.after(), None),
            Some(size) if first > 0 => {
                let mut remaining = AckSet::full(size);
                (0..first).for_each(|index| remaining.clear(index));
                SeekTarget::Id(position, Some(remaining))
            }
            _ => SeekTarget::Id(position, None),
        })
    }

    async fn peek(
        &self,
        topic: &TopicName,
        subscription: String,
        n: u64,
    ) -> Result<Answer, Answer> {
        let no = "Peek messages on a partitioned topic is not allowed";
        self.expect_one(topic, no).await?;
        let place = self.shown.enter().await?;
        let task = TopicTask::Read(Which::Unacked { subscription, n });
        Ok(match self.task(topic, task).await? {
            TaskResult::Entry(Some(entry)) => self.show(entry, place).await,
            _ => Answer::refused(404, "Message not found"),
        })
    }

    async fn properties(&self, topic: &TopicName, name: &str) -> Result<Answer, Answer> {
        let parts = self.parts_of(topic, false).await?;
        let mut all = Map::new();
        let parts = parts.unwrap_or_else(|| vec![topic.clone()]);
        for (_, said) in self.properties_in(parts, name).await? {
            if let TaskResult::Properties { properties, .. } = said {
                let pairs = properties.into_iter();
                all.extend(pairs.map(|(key, value)| (key, Value::from(value))));
            }
        }
        Ok(Answer::json(&all))
    }

    async fn replicated(&self, topic: &TopicName, name: &str) -> Result<Answer, Answer> {
        let parts = self.parts_of(topic, false).await?;
        let mut all = Map::new();
        let parts = parts.unwrap_or_else(|| vec![topic.clone()]);
        for (part, said) in self.properties_in(parts, name).await? {
            if let TaskResult::Properties { is_replicated, .. } = said {
                all.insert(part.to_string(), json!(is_replicated));
            }
        }
        Ok(Answer::json(&all))
    }
}

const NOT_REPLICATED: &str = "stored, not acting in this version: subscriptions are not replicated";

fn not_issued(topic: &TopicName, name: &str) -> Answer {
    let text = format!(
        "Expire message by timestamp not issued on topic {topic} for subscription {name} due to ongoing message expiration \
         not finished or subscription almost catch  up. If it's performed on a partitioned topic operation might \
         succeeded on other partitions, please check stats of individual partition."
    );
    Answer::refused(409, &text)
}

fn no_position() -> Answer {
    Answer::refused(
        400,
        "the body names no position: {\"ledgerId\": number, \"entryId\": number}, \"earliest\" or \"latest\"",
    )
}

/// The message of a batch that a body names beside its entry.
fn batch_index_of(body: &Value) -> Option<i64> {
    let index = body.get("batchIndex").and_then(Value::as_i64);
    index.filter(|index| *index >= 0)
}

/// Nothing, or other things than a place.
fn names_no_place(body: &Value) -> bool {
    let says = |name: &str| body.get(name).is_some_and(|value| !value.is_null());
    body.is_null() || body.is_object() && !says("ledgerId") && !says("entryId")
}

/// `{"ledgerId": …, "entryId": …}`, or one of the ends by its name.
pub(super) fn position_of(body: &Value) -> Option<Position> {
    match body.as_str() {
        Some("earliest") => return Some(Position::EARLIEST),
        Some("latest") => return Some(Position::LATEST),
        _ => {}
    }
    let number = |name: &str| body.get(name).and_then(Value::as_i64);
    Some(Position::new(number("ledgerId")?, number("entryId")?))
}

fn properties_of(body: &[u8]) -> Result<Vec<(String, String)>, Answer> {
    pairs_of(&json_of(body)?)
}

/// The properties of a subscription. A filter among them must be one.
fn pairs_of(value: &Value) -> Result<Vec<(String, String)>, Answer> {
    let pair = |(key, value): (&String, &Value)| Some((key.clone(), value.as_str()?.to_owned()));
    let pairs = match value {
        Value::Null => Some(Vec::new()),
        Value::Object(pairs) => pairs.iter().map(pair).collect(),
        _ => None,
    };
    let pairs = pairs
        .ok_or_else(|| Answer::refused(400, "properties are an object whose values are texts"))?;
    let mut filters = pairs
        .iter()
        .filter(|(key, text)| key == PROPERTY && !text.is_empty());
    match filters.find_map(|(_, text)| Filter::parse(text).err()) {
        Some(error) => Err(Answer::refused(412, &format!("{PROPERTY}: {error}"))),
        None => Ok(pairs),
    }
}

/// Pulsar takes such a path for one that is not there.
fn no_number(text: &str) -> Answer {
    Answer::refused(404, &format!("'{text}' is no number that can stand there"))
}
