//! The extractors that handlers take as arguments.

use super::error::{ApiError, ApiResult};
use super::json;
use super::target::Target;
use crate::Api;
use crate::facade::BrokerFacade;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use hulse_model::{Domain, NamespaceName, TopicName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

/// The namespace in the path.
pub struct Namespace(pub NamespaceName);

/// The topic in the path.
pub struct Topic(pub TopicName);

/// The topic in the path. A non-persistent topic is refused.
pub struct PersistentTopic(pub TopicName);

/// The subscription name in the path.
pub struct Subscription(pub String);

/// The query parameters. Of a repeated parameter the first counts, as in Pulsar.
pub struct Query<T>(pub T);

/// All query parameters, in order.
pub struct QueryPairs(pub Vec<(String, String)>);

/// The JSON body, whatever its `Content-Type`. An empty body is null.
pub struct JsonBody<T>(pub T);

/// A JSON body that is a map of properties, whose numbers keep their digits.
pub struct PropertiesBody<T>(pub T);

/// A boolean query parameter: `true` in any case (Python sends `True`). All else is false.
#[derive(Clone, Copy, Debug, Default)]
pub struct Flag(bool);

impl Flag {
    pub fn is_true(self) -> bool {
        self.0
    }
}

impl<'de> Deserialize<'de> for Flag {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Flag, D::Error> {
        String::deserialize(deserializer).map(|text| Flag(text.eq_ignore_ascii_case("true")))
    }
}

/// `?force=true`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ForceQuery {
    pub force: Flag,
}

/// Fails only if a handler asks for something that its route's path does not have.
fn from_target<T>(parts: &Parts, select: impl FnOnce(&Target) -> Option<T>) -> ApiResult<T> {
    let selected = parts.extensions.get().and_then(select);
    selected.ok_or_else(|| ApiError::new(500, "the route lacks a path parameter"))
}

macro_rules! extractor {
    ($type:ty, |$parts:pat_param, $api:pat_param| $body:expr) => {
        impl FromRequestParts<Api> for $type {
            type Rejection = ApiError;

            async fn from_request_parts($parts: &mut Parts, $api: &Api) -> ApiResult<Self> {
                $body
            }
        }
    };
}

extractor!(Api, |_, api| Ok(api.clone()));
extractor!(BrokerFacade, |_, api| Ok(api.broker.clone()));
extractor!(Target, |parts, _| {
    from_target(parts, |target| Some(target.clone()))
});
extractor!(Namespace, |parts, _| {
    from_target(parts, |target| target.namespace().cloned().map(Namespace))
});
extractor!(Topic, |parts, _| {
    from_target(parts, |target| target.topic().cloned().map(Topic))
});
extractor!(Subscription, |parts, _| {
    from_target(parts, |target| target.subscription().map(str::to_owned)).map(Subscription)
});
extractor!(QueryPairs, |parts, _| query_pairs(parts).map(QueryPairs));
extractor!(PersistentTopic, |parts, _| {
    let topic = from_target(parts, |target| target.topic().cloned())?;
    let refusal = "This operation is not supported on a non-persistent topic";
    require_persistent(&topic, 405, refusal)?;
    Ok(PersistentTopic(topic))
});

/// Refuses a partition's name on a route of partitioned topics.
pub fn refuse_partition(topic: &TopicName) -> ApiResult<()> {
    match topic.partition() {
        Some(_) => Err(ApiError::new(
            412,
            "Partitioned Topic Name should not contain '-partition-'",
        )),
        None => Ok(()),
    }
}

/// Refuses a non-persistent topic. Pulsar's status and reason differ from route to route.
pub fn require_persistent(topic: &TopicName, status: u16, reason: &str) -> ApiResult<()> {
    match topic.domain() {
        Domain::Persistent => Ok(()),
        Domain::NonPersistent => Err(ApiError::new(status, reason)),
    }
}

impl<T: DeserializeOwned> FromRequestParts<Api> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> ApiResult<Self> {
        let object = query_pairs(parts)?.into_iter().rev().collect();
        json::convert_query(object).map(Query)
    }
}

fn query_pairs(parts: &Parts) -> ApiResult<Vec<(String, String)>> {
    let pairs = axum::extract::Query::<Vec<(String, String)>>::try_from_uri(&parts.uri);
    let pairs = pairs.map_err(|error| ApiError::new(400, error.body_text()))?;
    Ok(pairs.0)
}

impl<T: DeserializeOwned> FromRequest<Api> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &Api) -> ApiResult<Self> {
        let value = json::parse(&body_of(request).await?)?;
        json::convert(value, "request body").map(JsonBody)
    }
}

impl<T: DeserializeOwned> FromRequest<Api> for PropertiesBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &Api) -> ApiResult<Self> {
        let value = json::parse_properties(&body_of(request).await?)?;
        json::convert(value, "request body").map(PropertiesBody)
    }
}

async fn body_of(request: Request) -> ApiResult<Bytes> {
    let body = Bytes::from_request(request, &()).await;
    body.map_err(|error| ApiError::new(400, error.body_text()))
}
