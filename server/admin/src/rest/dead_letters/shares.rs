//! Divides a selection of dead letters, and a rate, among the partitions that have them. Changes
//! nothing.

use super::source::DeadLetterTopics;
use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::dead_letter::{
    DeadLetterAction, DeadLetterReport, DeadLetterSelection, RedriveRequest,
};
use hulse_events::{AdminOp, AdminResult};
use hulse_model::{MessageId, Position, TopicName};
use std::num::{NonZeroU32, NonZeroU64};

/// Some of a subscription's dead letters in all its dead-letter topics.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Selection {
    All,
    First(NonZeroU64),
    One(MessageId),
}

impl Selection {
    pub fn of_id(id: &str) -> ApiResult<Selection> {
        let id = MessageId::parse(id).map_err(|text| ApiError::new(400, text))?;
        Ok(Selection::One(id))
    }

    /// The partitions in which it selects dead letters.
    pub async fn divide(
        self,
        broker: &BrokerFacade,
        topics: &DeadLetterTopics,
        request: &RedriveRequest,
    ) -> ApiResult<Vec<Share>> {
        match self {
            Selection::All => Ok(Survey::take(broker, topics, request).await?.all()),
            Selection::First(limit) => {
                let survey = Survey::take(broker, topics, request).await?;
                let shares = survey.first(broker, request, limit.get()).await?;
                if shares.is_empty() && survey.waiting() > 0 {
                    let text = format!(
                        "The oldest dead letters are in a batch of more than {limit} that cannot be \
                         split, such as an encrypted one: raise the limit, or give the batch's id"
                    );
                    return Err(ApiError::new(409, text));
                }
                Ok(shares)
            }
            Selection::One(id) => Ok(vec![one(broker, topics, request, id).await?]),
        }
    }
}

/// One partition's part of a selection.
pub struct Share {
    pub partition: TopicName,
    pub selection: DeadLetterSelection,
    pub messages: u64,
    /// The position and batch index of the first ones, if they were asked for.
    pub listed: Vec<(Position, Option<u32>)>,
}

/// What waits in each partition, beginning with the one that has the oldest dead letter.
pub struct Survey(Vec<(TopicName, DeadLetterReport)>);

impl Survey {
    pub async fn take(
        broker: &BrokerFacade,
        topics: &DeadLetterTopics,
        request: &RedriveRequest,
    ) -> ApiResult<Survey> {
        let partitions = topics.partitions();
        let count = DeadLetterAction::List(DeadLetterSelection::First(NonZeroU64::MIN));
        let ask = |partition| act(broker, partition, request, count);
        let reports = broker.try_each(&partitions, ask).await?;
        let mut all = Vec::from_iter(partitions.iter().cloned().zip(reports));
        all.sort_by_key(|(_, report)| report.oldest_ms.unwrap_or(u64::MAX));
        Ok(Survey(all))
    }

    pub fn waiting(&self) -> u64 {
        self.0.iter().map(|(_, report)| report.waiting).sum()
    }

    pub fn oldest_ms(&self) -> Option<u64> {
        self.0.first().and_then(|(_, report)| report.oldest_ms)
    }

    pub fn is_partial(&self) -> bool {
        self.0.iter().any(|(_, report)| report.is_partial)
    }

    fn all(self) -> Vec<Share> {
        let mut shares = Vec::new();
        for (partition, report) in self.0 {
            // The count of a partial report may have missed all of them.
            if report.waiting > 0 || report.is_partial {
                shares.push(Share {
                    partition,
                    selection: DeadLetterSelection::All,
                    messages: report.waiting,
                    listed: Vec::new(),
                });
            }
        }
        shares
    }

    /// The first dead letters in the order of [`Self::first`]. A batch that cannot be split counts as one.
    pub async fn list(
        &self,
        broker: &BrokerFacade,
        request: &RedriveRequest,
        mut limit: usize,
    ) -> ApiResult<Vec<Share>> {
        let mut shares = Vec::new();
        for (partition, _) in self.0.iter().filter(|(_, report)| report.waiting > 0) {
            if limit == 0 {
                break;
            }
            let selection = DeadLetterSelection::All;
            let list = DeadLetterAction::List(selection);
            let mut report = act(broker, partition, request, list).await?;
            report.listed.truncate(limit);
            limit -= report.listed.len();
            shares.push(Share {
                partition: partition.clone(),
                selection,
                messages: report.selected,
                listed: report.listed,
            });
        }
        Ok(shares)
    }

    /// Takes dead letters from one partition after another, up to a limit.
    async fn first(
        &self,
        broker: &BrokerFacade,
        request: &RedriveRequest,
        mut limit: u64,
    ) -> ApiResult<Vec<Share>> {
        let mut shares = Vec::new();
        for (partition, _) in self.0.iter().filter(|(_, report)| report.waiting > 0) {
            let Some(left) = NonZeroU64::new(limit) else {
                break;
            };
            let list = DeadLetterAction::List(DeadLetterSelection::First(left));
            let report = act(broker, partition, request, list).await?;
            // More may arrive before the change, so its limit is what was found.
            if let Some(selected) = NonZeroU64::new(report.selected) {
                limit = limit.saturating_sub(selected.get());
                shares.push(Share {
                    partition: partition.clone(),
                    selection: DeadLetterSelection::First(selected),
                    messages: selected.get(),
                    listed: report.listed,
                });
            }
        }
        Ok(shares)
    }
}

async fn one(
    broker: &BrokerFacade,
    topics: &DeadLetterTopics,
    request: &RedriveRequest,
    id: MessageId,
) -> ApiResult<Share> {
    let [(topic, count)] = topics.0.as_slice() else {
        let names = Vec::from_iter(topics.names().iter().map(TopicName::to_string));
        let text = format!(
            "The subscription has {} dead-letter topics, so say which one the message is from: {}",
            names.len(),
            names.join(", ")
        );
        return Err(ApiError::new(400, text));
    };
    let partition = id.partition_of(topic, *count);
    let partition = partition.map_err(|text| ApiError::new(400, text))?;
    let selection = DeadLetterSelection::One(id.position, id.index);
    let list = DeadLetterAction::List(selection);
    let report = act(broker, &partition, request, list).await?;
    if report.selected == 0 {
        let mut text = format!(
            "Message {id} of {partition} is not a waiting dead letter of subscription '{}'",
            request.subscription
        );
        if id.index.is_none() {
            text += ", or it is a batch and the id needs an index";
        }
        return Err(ApiError::new(404, text));
    }
    Ok(Share {
        partition,
        selection,
        messages: report.selected,
        listed: report.listed,
    })
}

/// Runs an action on one partition. One that does not exist has no dead letters.
pub async fn act(
    broker: &BrokerFacade,
    partition: &TopicName,
    request: &RedriveRequest,
    action: DeadLetterAction,
) -> ApiResult<DeadLetterReport> {
    let op = AdminOp::DeadLetters(Box::new(request.clone()), action);
    match broker.execute(partition, op).await {
        Ok(AdminResult::DeadLetters(report)) => Ok(*report),
        Ok(other) => {
            let text = format!("unexpected reply from the broker of {partition}: {other:?}");
            Err(ApiError::new(500, text))
        }
        Err(error) if error.is_missing_topic() => Ok(DeadLetterReport::default()),
        Err(error) => Err(error),
    }
}

/// Rates that add up to `rate`, for partitions with so many messages. They finish at about the same time.
pub fn divide_rate(rate: NonZeroU32, messages: &[u64]) -> ApiResult<Vec<NonZeroU32>> {
    let count = messages.len();
    let Some(mut spare) = (rate.get() as usize).checked_sub(count) else {
        let text = format!(
            "The dead letters are in {count} topics or partitions, and each returns at least one a \
             second: choose a rate of {count} or more, or return them from one at a time"
        );
        return Err(ApiError::new(400, text));
    };
    let mut remaining: u128 = messages.iter().copied().map(u128::from).sum();
    let mut rates = Vec::new();
    for messages in messages.iter().copied().map(u128::from) {
        let extra = (spare as u128 * messages).checked_div(remaining);
        let extra = extra.map_or(spare, |extra| extra as usize);
        spare -= extra;
        remaining -= messages;
        rates.push(NonZeroU32::MIN.saturating_add(extra as u32));
    }
    Ok(rates)
}

#[cfg(test)]
mod tests;
