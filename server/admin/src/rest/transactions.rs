//! Pulsar's transaction routes. Those of a coordinator are forwarded to its broker.

mod coordinators;
mod participants;
mod unfinished;

use super::prelude::*;
use crate::stats::internal::InternalStatsJson;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use hulse_events::transactions::TxnId;
use hulse_model::{TopicName, WallTime};
use serde_json::{Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_read = OnTopic(TopicOp::GetStats);
    routes.under("/admin/v3/transactions")
        .route(GET, "/coordinators", Superuser, AnyBroker, coordinators::list)
        .route(GET, "/coordinatorStats", Superuser, AnyBroker, coordinators::stats)
        .route(GET, "/coordinatorInternalStats/{coordinatorId}", Superuser, AnyBroker, coordinators::internal_stats)
        .route(POST, "/transactionCoordinator/replicas", Superuser, AnyBroker, coordinators::scale)
        .route(GET, "/transactionMetadata/{mostSigBits}/{leastSigBits}", Superuser, AnyBroker, unfinished::one)
        .route(GET, "/slowTransactions/{timeout}", Superuser, AnyBroker, unfinished::slow)
        .route(POST, "/abortTransaction/{mostSigBits}/{leastSigBits}", Superuser, AnyBroker, unfinished::abort)
        .route(GET, "/transactionBufferStats/{tenant}/{namespace}/{topic}", may_read, TopicOwner, participants::buffer)
        .route(GET, "/transactionBufferInternalStats/{tenant}/{namespace}/{topic}", may_read, TopicOwner, participants::buffer_internals)
        .route(GET, "/transactionInBufferStats/{tenant}/{namespace}/{topic}/{mostSigBits}/{leastSigBits}", may_read, TopicOwner, participants::in_buffer)
        .route(GET, "/pendingAckStats/{tenant}/{namespace}/{topic}/{subscription}", may_read, TopicOwner, participants::acks)
        .route(GET, "/pendingAckInternalStats/{tenant}/{namespace}/{topic}/{subscription}", may_read, TopicOwner, participants::ack_internals)
        .route(GET, "/transactionInPendingAckStats/{tenant}/{namespace}/{topic}/{subscription}/{mostSigBits}/{leastSigBits}", may_read, TopicOwner, participants::in_acks)
        .route(GET, "/positionStatsInPendingAck/{tenant}/{namespace}/{topic}/{subscription}/{ledgerId}/{entryId}", may_read, TopicOwner, participants::ack_state);
}

/// A broker with transactions enabled.
struct Enabled(BrokerFacade);

impl FromRequestParts<Api> for Enabled {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, api: &Api) -> ApiResult<Self> {
        let reason = "This Broker is not configured with transactionCoordinatorEnabled=true.";
        match api.broker.has_transactions() {
            true => Ok(Enabled(api.broker.clone())),
            false => Err(ApiError::new(503, reason)),
        }
    }
}

/// A broker that has coordinators. Transactions that were open when they were turned off still hold back
/// their topics, so operators must be able to find and abort them.
struct WithCoordinators(BrokerFacade);

impl FromRequestParts<Api> for WithCoordinators {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> ApiResult<Self> {
        if let Err(error) = Enabled::from_request_parts(parts, api).await
            && api.broker.coordinator_count().await? == 0
        {
            return Err(error);
        }
        Ok(WithCoordinators(api.broker.clone()))
    }
}

fn id_of(target: &Target) -> ApiResult<TxnId> {
    Ok(TxnId {
        coordinator: target.number("mostSigBits")?,
        sequence: target.number("leastSigBits")?,
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CoordinatorQuery {
    coordinator_id: Option<u64>,
}

fn millis(time: Option<WallTime>) -> u64 {
    time.map_or(0, |time| time.0)
}

/// Pulsar's `TransactionLogStats`, of the topic whose cursors hold the state.
async fn log_stats(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<Value> {
    let snapshot = broker.stats(topic).await?;
    Ok(json!({
        "managedLedgerName": topic.persistence_name(),
        "managedLedgerInternalStats": InternalStatsJson::new(&snapshot, topic.domain()),
    }))
}
