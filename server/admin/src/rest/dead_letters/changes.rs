//! Starts a redrive, or discards dead letters, on all partitions that have selected ones.

use super::shares::{Selection, Share, act, divide_rate};
use super::source::DeadLetterTopics;
use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::dead_letter::{DeadLetterAction, RedriveRequest, redrive_cursor};
use hulse_events::{AdminOp, ErrorCode};
use hulse_model::TopicName;
use serde::Serialize;
use std::num::NonZeroU32;

/// A request whose permissions have been checked.
pub struct Change<'a> {
    pub broker: &'a BrokerFacade,
    pub request: RedriveRequest,
    pub topics: DeadLetterTopics,
    /// The first of `topics`.
    pub first: TopicName,
    pub is_dry_run: bool,
}

#[derive(Serialize)]
pub struct Outcome {
    topic: TopicName,
    /// The subscription of the dead-letter topics whose statistics show a redrive's progress.
    subscription: String,
    topics: Vec<TopicName>,
    /// How many were selected, unless a broker is too old to tell.
    messages: Option<u64>,
    /// The partitions on which a redrive has started.
    started: Vec<Start>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Start {
    topic: TopicName,
    /// The part of `msgMovedCounter` that belongs to an earlier redrive, which this one continues.
    moved_before: u64,
    #[serde(skip)]
    was_running: bool,
}

impl Change<'_> {
    pub async fn redrive(
        &self,
        selection: Selection,
        rate: Option<NonZeroU32>,
    ) -> ApiResult<Outcome> {
        if selection == Selection::All && rate.is_none() && !self.is_dry_run {
            return self.redrive_all().await;
        }
        let shares = self.divide(selection).await?;
        let rates = match rate {
            Some(rate) => {
                let messages = Vec::from_iter(shares.iter().map(|share| share.messages));
                divide_rate(rate, &messages)?
            }
            None => Vec::new(),
        };
        let partitions = Vec::from_iter(shares.iter().map(|share| share.partition.clone()));
        let starts = self.starts(&partitions).await?;
        // The partition would refuse too, but others would have started by then.
        if selection != Selection::All
            && let Some(running) = starts.iter().find(|start| start.was_running)
        {
            let text = format!(
                "A redrive from {} has not finished: wait for it, or redrive all dead letters",
                running.topic
            );
            return Err(ApiError::new(409, text));
        }
        if self.is_dry_run {
            return Ok(self.outcome(Some(total(&shares)), Vec::new()));
        }
        let mut actions = Vec::new();
        for (index, share) in shares.into_iter().enumerate() {
            let action = DeadLetterAction::Return(share.selection, rates.get(index).copied());
            actions.push((share.partition, action));
        }
        let messages = self.run(&actions).await?;
        Ok(self.outcome(Some(messages), starts))
    }

    /// Uses the operation that older brokers know too.
    async fn redrive_all(&self) -> ApiResult<Outcome> {
        let messages = match self.divide(Selection::All).await {
            Ok(shares) => Some(total(&shares)),
            // During an upgrade, a partition's broker may not know how to count them.
            Err(error) if error.has_code(ErrorCode::UnknownError) => None,
            Err(error) => return Err(error),
        };
        let starts = self.starts(&self.topics.partitions()).await?;
        let op = AdminOp::Redrive(Box::new(self.request.clone()));
        let start = |start: &Start| {
            let (topic, op) = (start.topic.clone(), op.clone());
            async move { self.broker.execute(&topic, op).await }
        };
        let results = self.broker.each(&starts, start).await;
        all_or_error(starts.iter().map(|start| &start.topic), results)?;
        Ok(self.outcome(messages, starts))
    }

    pub async fn discard(&self, selection: Selection) -> ApiResult<Outcome> {
        let shares = self.divide(selection).await?;
        if self.is_dry_run {
            return Ok(self.outcome(Some(total(&shares)), Vec::new()));
        }
        let action = |share: Share| (share.partition, DeadLetterAction::Discard(share.selection));
        let actions = Vec::from_iter(shares.into_iter().map(action));
        let messages = self.run(&actions).await?;
        Ok(self.outcome(Some(messages), Vec::new()))
    }

    async fn divide(&self, selection: Selection) -> ApiResult<Vec<Share>> {
        let shares = selection.divide(self.broker, &self.topics, &self.request);
        shares.await
    }

    /// Returns how many dead letters the actions have selected.
    async fn run(&self, actions: &[(TopicName, DeadLetterAction)]) -> ApiResult<u64> {
        let results = self.broker.each(actions, |(partition, action)| {
            act(self.broker, partition, &self.request, *action)
        });
        let partitions = actions.iter().map(|(partition, _)| partition);
        let reports = all_or_error(partitions, results.await)?;
        Ok(reports.iter().map(|report| report.selected).sum())
    }

    /// Where a redrive would start on those of these partitions that exist.
    async fn starts(&self, partitions: &[TopicName]) -> ApiResult<Vec<Start>> {
        let cursor = &self.cursor();
        let read = |partition| async move {
            let subscriptions = match self.broker.stats(partition).await {
                Err(error) if error.is_missing_topic() => return Ok(None),
                found => found?.stats.subscriptions,
            };
            let mut subscriptions = subscriptions.iter();
            let running = subscriptions.find(|it| it.name == *cursor && it.backlog_entries > 0);
            Ok(Some(Start {
                topic: partition.clone(),
                // After a finished redrive, the counter starts again.
                moved_before: running.map_or(0, |running| running.dead_letters),
                was_running: running.is_some(),
            }))
        };
        let all = self.broker.try_each(partitions, read).await?;
        Ok(all.into_iter().flatten().collect())
    }

    fn cursor(&self) -> String {
        redrive_cursor(&self.request.topic, &self.request.subscription)
    }

    fn outcome(&self, messages: Option<u64>, started: Vec<Start>) -> Outcome {
        Outcome {
            topic: self.first.clone(),
            subscription: self.cursor(),
            topics: self.topics.names(),
            messages,
            started,
        }
    }
}

fn total(shares: &[Share]) -> u64 {
    shares.iter().map(|share| share.messages).sum()
}

/// The first error, which says so if other partitions were changed.
fn all_or_error<'a, T>(
    partitions: impl Iterator<Item = &'a TopicName>,
    results: Vec<ApiResult<T>>,
) -> ApiResult<Vec<T>> {
    let count = results.len();
    let done = results.iter().filter(|result| result.is_ok()).count();
    let mut all = Vec::new();
    for (partition, result) in partitions.zip(results) {
        match result {
            Ok(value) => all.push(value),
            Err(error) if done == 0 => return Err(error),
            Err(error) => {
                let text = format!(
                    "Done for {done} of {count} topics or partitions, but not for {partition}: {error}"
                );
                return Err(ApiError::new(error.status(), text));
            }
        }
    }
    Ok(all)
}
