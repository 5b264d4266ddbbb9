//! `/hulse/test`: what the test fixtures ask of `hulse standalone --ephemeral`. A topic is named in the
//! query, so that a fixture can pass on a short name.

mod returning;

use super::prelude::*;
use crate::http::caller::connection_of;
use crate::warnings::{self, ListedWarning};
use axum::body::Bytes;
use axum::extract::{FromRequestParts, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use futures_util::future::BoxFuture;
use hulse_events::{AdminOp, Control};
use hulse_model::TopicName;
use hulse_model::number::whole;
use hulse_warnings::{Code, Definition};
use serde_json::Value;
use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/test")
        .route(POST, "/reset", Superuser, AnyBroker, restart::<false>)
        .route(POST, "/crash", Superuser, AnyBroker, restart::<true>)
        .route(POST, "/drop-connections", Superuser, AnyBroker, drop_connections)
        .route(PUT, "/faults", Superuser, AnyBroker, set_faults)
        .route(GET, "/faults", Superuser, AnyBroker, faults)
        .route(GET, "/messages", Superuser, AnyBroker, messages)
        .route(POST, "/release", Superuser, AnyBroker, release)
        .route(GET, "/acknowledged", Superuser, AnyBroker, acknowledged)
        .route(GET, "/warnings", Superuser, AnyBroker, list_warnings);
}

const WAIT_DEFAULT_MILLIS: u64 = 10_000;
const WAIT_MAX_MILLIS: u64 = 600_000;
/// The broker's own part of a wait does not count against the test's time-out.
const SAVE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The process around an ephemeral broker.
pub trait Ephemeral: Send + Sync {
    /// Crashes and starts again. The new broker answers on `requester` once the `awaited` subscriptions of
    /// topics exist. Returns only if that fails.
    fn restart(
        &self,
        keeps_data: bool,
        awaited: Vec<(String, String)>,
        requester: RawFd,
    ) -> io::Error;
    /// Those of the restart that has started this broker.
    fn awaited(&self) -> &[(String, String)];
    /// Answers the request for that restart, if there was one.
    fn confirm_restart(&self);
    /// Closes the connections of the binary protocol.
    fn drop_connections(&self) -> BoxFuture<'_, ()>;
    /// Replaces the fault rules.
    fn set_faults(&self, rules: &str, seed: u64) -> Result<(), String>;
    /// How often each rule was used.
    fn faults(&self) -> Value;
}

/// Refuses the request on any other broker.
struct Process(Arc<dyn Ephemeral>);

impl FromRequestParts<Api> for Process {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, api: &Api) -> ApiResult<Process> {
        let absent = || ApiError::new(404, "Only hulse standalone --ephemeral has this route");
        api.ephemeral.clone().map(Process).ok_or_else(absent)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultsQuery {
    seed: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TopicQuery {
    topic: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct WaitQuery {
    topic: String,
    subscription: String,
    timeout_millis: Option<String>,
}

fn number(name: &str, text: Option<&str>, default: u64, max: u64) -> ApiResult<u64> {
    let number = text.map_or(Some(default), whole).filter(|it| *it <= max);
    number.ok_or_else(|| {
        ApiError::new(
            400,
            format!("{name} must be a whole number from 0 to {max}"),
        )
    })
}

fn persistent_topic(name: &str) -> ApiResult<TopicName> {
    let topic = TopicName::parse(name).map_err(|error| ApiError::new(400, error.to_string()))?;
    require_persistent(&topic, 400, "A non-persistent topic stores no messages")?;
    Ok(topic)
}

async fn restart<const KEEPS_DATA: bool>(
    Process(process): Process,
    broker: BrokerFacade,
    request: Request,
) -> ApiResult<Empty> {
    let connection = connection_of(request.extensions())?;
    if connection.is_tls() {
        return Err(ApiError::new(
            400,
            "A TLS connection cannot outlast the restart; use webServicePort",
        ));
    }
    let awaited = match KEEPS_DATA {
        true => Vec::new(),
        false => returning::in_use(&broker).await?,
    };
    let error = process.restart(KEEPS_DATA, awaited, connection.descriptor());
    Err(ApiError::new(500, format!("cannot restart: {error}")))
}

/// The new broker's part of a restart.
pub async fn finish_restart(process: Arc<dyn Ephemeral>, broker: BrokerFacade) {
    returning::wait_for(&broker, process.awaited()).await;
    process.confirm_restart();
}

async fn drop_connections(Process(process): Process) -> Empty {
    process.drop_connections().await;
    Empty::NoContent
}

async fn set_faults(
    Process(process): Process,
    Query(query): Query<FaultsQuery>,
    rules: Bytes,
) -> ApiResult<Empty> {
    let seed = number("seed", query.seed.as_deref(), 1, u64::MAX)?;
    let rules =
        str::from_utf8(&rules).map_err(|_| ApiError::new(400, "The rules are not UTF-8"))?;
    process
        .set_faults(rules, seed)
        .map_err(|errors| ApiError::new(400, errors))?;
    Ok(Empty::NoContent)
}

async fn faults(Process(process): Process) -> Json<Value> {
    Json(process.faults())
}

async fn messages(
    _: Process,
    api: Api,
    memory: ResponseMemory,
    caller: hulse_gateway::Caller,
    Query(query): Query<TopicQuery>,
) -> ApiResult<Response> {
    let partitions = match api
        .broker
        .partitions(&persistent_topic(&query.topic)?)
        .await
    {
        // A topic is usually created by its first producer.
        Err(error) if error.is_missing_topic() => Vec::new(),
        partitions => partitions?.names,
    };
    memory.reserve_for_messages().await?;
    let json = api.gateway.messages(caller, &partitions).await?;
    Ok(([(CONTENT_TYPE, "application/json")], json).into_response())
}

async fn release(
    _: Process,
    broker: BrokerFacade,
    Query(query): Query<TopicQuery>,
) -> ApiResult<Empty> {
    let (topic, mut has_released) = (persistent_topic(&query.topic)?, false);
    for partition in &broker.partitions(&topic).await?.names {
        for subscription in broker.stats(partition).await?.stats.subscriptions {
            if subscription.is_durable {
                let (subscription, control) = (subscription.name, Control::Release(None));
                broker
                    .execute(
                        partition,
                        AdminOp::Control {
                            subscription,
                            control,
                        },
                    )
                    .await?;
                has_released = true;
            }
        }
    }
    let none = || {
        ApiError::new(
            409,
            format!("{topic} has no subscription to release messages for; subscribe first"),
        )
    };
    has_released.then_some(Empty::NoContent).ok_or_else(none)
}

async fn acknowledged(
    _: Process,
    broker: BrokerFacade,
    Query(query): Query<WaitQuery>,
) -> ApiResult<Warned<Empty>> {
    let topic = persistent_topic(&query.topic)?;
    let millis = number(
        "timeoutMillis",
        query.timeout_millis.as_deref(),
        WAIT_DEFAULT_MILLIS,
        WAIT_MAX_MILLIS,
    )?;
    let deadline = Instant::now() + Duration::from_millis(millis);
    loop {
        let (obstacle, deadline) = match first_obstacle(&broker, &topic, &query.subscription).await
        {
            Ok(None) => {
                let notice = missed_start(&broker, &topic, &query.subscription).await?;
                return Ok(Warned(Empty::NoContent, notice));
            }
            Ok(Some(Obstacle::Unacknowledged(sentence))) => (sentence, deadline),
            Ok(Some(Obstacle::Unsaved)) => (
                format!("{topic} cannot store the acknowledgements"),
                deadline + SAVE_TIMEOUT,
            ),
            // The application may still be starting.
            Err(error) if error.is_not_found() => (error.reason().to_owned(), deadline),
            Err(error) => return Err(error),
        };
        if Instant::now() >= deadline {
            return Err(ApiError::new(
                409,
                format!("Not acknowledged after {millis} ms: {obstacle}"),
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// A subscription that began too late has nothing to acknowledge, and a test must not take that for success.
async fn missed_start(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscription: &str,
) -> ApiResult<Option<String>> {
    for partition in &broker.partitions(topic).await?.names {
        let all = broker.stats(partition).await?.stats.subscriptions;
        if all
            .iter()
            .any(|it| it.name == subscription && it.has_missed_start)
        {
            let code = Code::LateSubscription;
            let Definition { effect, advice, .. } = code.definition();
            return Ok(Some(format!("{}: {effect} {advice}", code.name())));
        }
    }
    Ok(None)
}

/// A test's topics need no subscription, because it reads them with `messages`.
async fn list_warnings(_: Process, broker: BrokerFacade) -> Json<Vec<ListedWarning>> {
    let mut all = warnings::local(&broker, &warnings::Scope::All);
    all.retain(|warning| warning.code() != Code::UnretainedMessages.name());
    Json(all)
}

enum Obstacle {
    /// With what `hulse why` says.
    Unacknowledged(String),
    Unsaved,
}

/// That of the first partition that has one.
async fn first_obstacle(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscription: &str,
) -> ApiResult<Option<Obstacle>> {
    let op = AdminOp::Explain {
        subscription: Some(subscription.to_owned()),
        message: None,
    };
    for partition in &broker.partitions(topic).await?.names {
        let all = super::why::explain(broker, partition, op.clone(), false).await?;
        if !all.iter().any(|it| it.reason == "caught-up") {
            let sentences = all.iter().map(|it| {
                let message = it.position.map(|position| format!(", message {position}"));
                format!(
                    "{partition}, {}{}: {}",
                    it.about,
                    message.unwrap_or_default(),
                    it.text
                )
            });
            return Ok(Some(Obstacle::Unacknowledged(
                Vec::from_iter(sentences).join("; "),
            )));
        }
        // A test may crash the broker next.
        let all = broker.stats(partition).await?.stats.subscriptions;
        if all
            .iter()
            .any(|it| it.name == subscription && it.is_durable && it.has_unsaved_acks)
        {
            return Ok(Some(Obstacle::Unsaved));
        }
    }
    Ok(None)
}
