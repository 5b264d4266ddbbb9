//! The subscription that dead letters came from, and the topics in which they can be.

use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::dead_letter::{DEAD_LETTER_TOPIC, RedriveRequest, default_dead_letter_topic};
use hulse_events::{AdminOp, AdminResult, CursorRole, ErrorCode};
use hulse_model::{Domain, TopicName};
use std::collections::BTreeSet;

/// A subscription, which may have been deleted since.
pub struct Source {
    pub topic: TopicName,
    pub subscription: String,
    /// Empty if the topic is not partitioned.
    partitions: Vec<TopicName>,
    /// The dead-letter topics in its policy, which each partition stores separately.
    named: BTreeSet<String>,
    /// The error of a partition that lacks it.
    missing: Option<ApiError>,
    /// Whether any partition has it.
    exists: bool,
}

/// Dead-letter topics that exist, each with its partition count.
pub struct DeadLetterTopics(pub Vec<(TopicName, u32)>);

impl DeadLetterTopics {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> Vec<TopicName> {
        self.0.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Their partitions, and those that have none.
    pub fn partitions(&self) -> Vec<TopicName> {
        // A policy may name one partition of another of these topics.
        let mut seen = BTreeSet::new();
        let mut all = Vec::new();
        for (name, count) in &self.0 {
            if *count == 0 {
                all.push(name.clone());
            }
            all.extend(name.partitions(*count));
        }
        all.retain(|name| seen.insert(name.clone()));
        all
    }
}

impl Source {
    pub async fn find(
        broker: &BrokerFacade,
        topic: TopicName,
        subscription: String,
    ) -> ApiResult<Source> {
        if topic.partition().is_some() {
            let base = topic.base();
            let text = format!("Dead letters belong to all partitions: name {base}");
            return Err(ApiError::new(400, text));
        }
        let partitions = match broker.partitions(&topic).await {
            Err(error) if error.is_missing_topic() => {
                return Ok(Source {
                    topic,
                    subscription,
                    partitions: Vec::new(),
                    named: BTreeSet::new(),
                    missing: Some(error),
                    exists: false,
                });
            }
            found => found?,
        };
        let op = AdminOp::Properties {
            subscription: subscription.clone(),
        };
        let read = |partition| broker.execute(partition, op.clone());
        let results = broker.each(&partitions.names, read).await;
        let mut named = BTreeSet::new();
        let mut exists = false;
        let mut missing = None;
        for (partition, result) in partitions.names.iter().zip(results) {
            match partitions.unless_deleted(result) {
                Ok(Some(AdminResult::Properties { properties, .. })) => {
                    exists = true;
                    let mut properties = properties.into_iter();
                    let target = properties.find(|(key, _)| key == DEAD_LETTER_TOPIC);
                    named.extend(target.map(|(_, name)| name));
                }
                Ok(_) => {}
                Err(error)
                    if error.has_code(ErrorCode::SubscriptionNotFound)
                        || error.is_missing_topic() =>
                {
                    missing = Some(error.for_parent_of(partition, &topic));
                }
                Err(error) => return Err(error),
            }
        }
        if !exists {
            missing.get_or_insert_with(|| ApiError::topic_not_found(&topic));
        }
        Ok(Source {
            topic,
            subscription,
            partitions: if partitions.is_partitioned {
                partitions.names
            } else {
                Vec::new()
            },
            named,
            missing,
            exists,
        })
    }

    /// Nobody would get a message that returns to a partition without the subscription.
    pub fn require_on_all_partitions(&self) -> ApiResult<()> {
        self.missing.clone().map_or(Ok(()), Err)
    }

    /// Fails if neither the subscription nor any of its dead-letter topics exists.
    pub fn require_traces(&self, topics: &DeadLetterTopics) -> ApiResult<()> {
        if self.exists || !topics.is_empty() {
            return Ok(());
        }
        self.require_on_all_partitions()
    }

    /// Parses the name of a dead-letter topic.
    pub fn parse(&self, name: &str) -> ApiResult<TopicName> {
        let from = TopicName::parse(name).map_err(invalid_name)?;
        if from.domain() != Domain::Persistent || from.base() == self.topic.base() {
            let text = format!("{from} cannot be the dead-letter topic of {}", self.topic);
            return Err(ApiError::new(400, text));
        }
        Ok(from)
    }

    /// The topic that the broker would move dead letters to.
    pub fn expected_dead_letter_topic(&self) -> ApiResult<TopicName> {
        match self.named.first() {
            Some(name) => self.parse(name),
            None => {
                default_dead_letter_topic(&self.topic, &self.subscription).map_err(invalid_name)
            }
        }
    }

    /// `from` if it exists, or without it all of the subscription's that exist. Creates none.
    pub async fn dead_letter_topics(
        &self,
        broker: &BrokerFacade,
        from: Option<&TopicName>,
    ) -> ApiResult<DeadLetterTopics> {
        let candidates = match from {
            Some(from) => vec![from.clone()],
            None => self.candidates(),
        };
        let find = |name| async move {
            match broker.partition_count(name, false).await {
                Ok(count) => Ok(Some((name.clone(), count))),
                Err(error) if error.is_not_found() => Ok(None),
                Err(error) => Err(error),
            }
        };
        let found = broker.try_each(&candidates, find).await?;
        Ok(DeadLetterTopics(found.into_iter().flatten().collect()))
    }

    /// Expectation: the default dead-letter topic of Java and Python is named after the partition.
    fn candidates(&self) -> Vec<TopicName> {
        let mut names = Vec::from_iter(self.named.iter().cloned());
        for topic in [&self.topic].into_iter().chain(&self.partitions) {
            names.push(format!("{topic}-{}-DLQ", self.subscription));
        }
        // No topic has an invalid name.
        let valid = names.iter().filter_map(|name| self.parse(name).ok());
        let mut seen = BTreeSet::new();
        valid.filter(|name| seen.insert(name.clone())).collect()
    }

    /// What the dead-letter topics need to know of the subscription.
    pub async fn request(
        &self,
        broker: &BrokerFacade,
        topics: &DeadLetterTopics,
        role: Option<String>,
    ) -> ApiResult<RedriveRequest> {
        // Most subscriptions have no dead-letter topic, and this needs every partition's statistics.
        let longer_names = if topics.is_empty() {
            Vec::new()
        } else {
            self.longer_names(broker).await?
        };
        Ok(RedriveRequest {
            topic: self.topic.clone(),
            subscription: self.subscription.clone(),
            role,
            longer_names,
        })
    }

    async fn longer_names(&self, broker: &BrokerFacade) -> ApiResult<Vec<String>> {
        let partitions = match broker.partitions(&self.topic).await {
            Err(error) if error.is_missing_topic() => return Ok(Vec::new()),
            found => found?,
        };
        let all = broker.map_stats(&partitions, |found| found.stats.subscriptions);
        let all = match all.await {
            Err(error) if error.is_missing_topic() => return Ok(Vec::new()),
            found => found?,
        };
        let prefix = format!("{}-", self.subscription);
        let mut names = BTreeSet::new();
        for (_, subscriptions) in all {
            for found in subscriptions {
                if found.role() == CursorRole::User && found.name.starts_with(&prefix) {
                    names.insert(found.name);
                }
            }
        }
        Ok(names.into_iter().collect())
    }
}

fn invalid_name(error: hulse_model::NameError) -> ApiError {
    ApiError::new(400, format!("The dead-letter topic: {error}"))
}
