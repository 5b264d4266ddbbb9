//! Lists, returns and discards the dead letters of a subscription. These are Hulse extensions.

mod changes;
mod listing;
mod shares;
mod source;

use super::prelude::*;
use changes::{Change, Outcome};
use hulse_events::dead_letter::DEAD_LETTERS_LISTED_MAX;
use hulse_model::number::whole;
use hulse_model::{Domain, TopicName};
use listing::Listing;
use shares::{Selection, Survey};
use source::Source;
use std::num::{NonZeroU32, NonZeroU64};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/control/{topic-domain}/{tenant}/{namespace}/{topic}/subscription/{subName}")
        .route(GET, "/dead-letters", OnTopic(TopicOp::PeekMessages), TopicOwner, list)
        .route(POST, "/redrive", OnTopic(TopicOp::ResetCursor), TopicOwner, redrive)
        .route(POST, "/discard", OnTopic(TopicOp::Skip), TopicOwner, discard);
}

const LISTED_DEFAULT: u64 = 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    from: Option<String>,
    limit: Option<String>,
    /// A redirect adds it.
    #[serde(rename = "authoritative")]
    _authoritative: Option<bool>,
}

/// A misspelt `limit` or `dryRun` must not take all dead letters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct ChangeQuery {
    from: Option<String>,
    limit: Option<String>,
    rate: Option<String>,
    message: Option<String>,
    dry_run: Option<bool>,
    /// A redirect adds it.
    #[serde(rename = "authoritative")]
    _authoritative: Option<bool>,
}

/// The dead letters that wait for a subscription.
#[derive(Default)]
pub(crate) struct Waiting {
    /// Its dead-letter topics that exist.
    pub(crate) topics: Vec<TopicName>,
    pub(crate) messages: u64,
    /// When the oldest was moved, in Unix milliseconds.
    pub(crate) oldest_ms: Option<u64>,
}

/// Counts the dead letters of a subscription on all partitions of its topic, even if `topic` names
/// one. It checks no permission, and fails if a broker is too old to count them.
pub(crate) async fn waiting(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscription: &str,
) -> ApiResult<Waiting> {
    if topic.domain() != Domain::Persistent {
        return Ok(Waiting::default());
    }
    let topic = TopicName::parse(topic.base());
    let topic = topic.map_err(|error| ApiError::new(412, error.to_string()))?;
    let source = Source::find(broker, topic, subscription.to_owned()).await?;
    let topics = source.dead_letter_topics(broker, None).await?;
    let request = source.request(broker, &topics, None).await?;
    let survey = Survey::take(broker, &topics, &request).await?;
    Ok(Waiting {
        topics: topics.names(),
        messages: survey.waiting(),
        oldest_ms: survey.oldest_ms(),
    })
}

async fn list(
    memory: ResponseMemory,
    api: Api,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<ListQuery>,
) -> ApiResult<Json<Listing>> {
    let broker = &api.broker;
    let limit = number("limit", query.limit, DEAD_LETTERS_LISTED_MAX as u64)?;
    let limit = limit.map_or(LISTED_DEFAULT, NonZeroU64::get);
    let source = Source::find(broker, topic, subscription).await?;
    let authorize =
        |from: &TopicName| caller.authorize_dead_letters(from, &source.topic, &source.subscription);
    let from = query.from.map(|name| source.parse(&name)).transpose()?;
    // Whether it exists is not for everyone to know.
    from.iter().try_for_each(authorize)?;
    let topics = source.dead_letter_topics(broker, from.as_ref()).await?;
    source.require_traces(&topics)?;
    topics.names().iter().try_for_each(authorize)?;
    if let Some(from) = from
        && topics.is_empty()
    {
        return Err(ApiError::topic_not_found(&from));
    }
    let request = source.request(broker, &topics, None).await?;
    let survey = Survey::take(broker, &topics, &request).await?;
    let shares = survey.list(broker, &request, limit as usize).await?;
    Ok(Json(
        Listing::read(&api, &memory, &topics, &survey, &shares).await?,
    ))
}

async fn redrive(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<ChangeQuery>,
) -> ApiResult<Json<Outcome>> {
    let rate = number("rate", query.rate.clone(), u32::MAX.into())?;
    let rate = rate.and_then(|rate| NonZeroU32::try_from(rate).ok());
    let selection = selection(&query)?;
    let source = Source::find(&broker, topic, subscription).await?;
    source.require_on_all_partitions()?;
    let change = prepare(&broker, &caller, &source, &query).await?;
    Ok(Json(change.redrive(selection, rate).await?))
}

async fn discard(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<ChangeQuery>,
) -> ApiResult<Json<Outcome>> {
    if query.rate.is_some() {
        return Err(ApiError::new(400, "only a redrive has a rate"));
    }
    let selection = selection(&query)?;
    let source = Source::find(&broker, topic, subscription).await?;
    let change = prepare(&broker, &caller, &source, &query).await?;
    Ok(Json(change.discard(selection).await?))
}

/// Finds the dead-letter topics, and checks the caller's permissions on all of them.
async fn prepare<'a>(
    broker: &'a BrokerFacade,
    caller: &Caller,
    source: &Source,
    query: &ChangeQuery,
) -> ApiResult<Change<'a>> {
    let is_dry_run = query.dry_run == Some(true);
    let authorize = |from: &TopicName| {
        if is_dry_run {
            caller.authorize_dead_letters(from, &source.topic, &source.subscription)
        } else {
            caller.authorize_redrive(from, &source.topic, &source.subscription)
        }
    };
    let from = query.from.as_ref().map(|name| source.parse(name));
    let from = from.transpose()?;
    // Whether it exists is not for everyone to know.
    from.iter().try_for_each(authorize)?;
    let topics = source.dead_letter_topics(broker, from.as_ref()).await?;
    source.require_traces(&topics)?;
    let Some(first) = topics.names().into_iter().next() else {
        if let Some(from) = from {
            return Err(ApiError::topic_not_found(&from));
        }
        let expected = source.expected_dead_letter_topic()?;
        authorize(&expected)?;
        let text = format!(
            "Topic {expected} not found. If a client's own policy names another, give that as 'from'"
        );
        return Err(ApiError::new(404, text));
    };
    topics.names().iter().try_for_each(authorize)?;
    Ok(Change {
        broker,
        request: source.request(broker, &topics, caller.role()).await?,
        first,
        topics,
        is_dry_run,
    })
}

fn selection(query: &ChangeQuery) -> ApiResult<Selection> {
    let limit = number("limit", query.limit.clone(), u64::MAX)?;
    match (limit, &query.message) {
        (None, None) => Ok(Selection::All),
        (Some(limit), None) => Ok(Selection::First(limit)),
        (None, Some(id)) => Selection::of_id(id),
        (Some(_), Some(_)) => Err(ApiError::new(400, "give a limit or a message, not both")),
    }
}

fn number(name: &str, text: Option<String>, max: u64) -> ApiResult<Option<NonZeroU64>> {
    let Some(text) = text else {
        return Ok(None);
    };
    match whole(&text).and_then(NonZeroU64::new) {
        Some(number) if number.get() <= max => Ok(Some(number)),
        _ => Err(ApiError::new(
            400,
            format!("{name} must be a number from 1 to {max}, not '{text}'"),
        )),
    }
}
