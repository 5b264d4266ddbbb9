//! Counts the messages in a subscription's backlog by reading it.

use super::prelude::*;
use super::subscription_cursors::ResetCursorData;
use hulse_events::{AdminOp, AdminResult};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(&format!("{TOPIC}/subscription/{{subName}}"))
        .route(POST, "/analyzeBacklog", OnTopic(TopicOp::Consume), TopicOwner, analyze);
}

/// Pulsar's `AnalyzeSubscriptionBacklogResult`. Hulse's filters never reschedule a message.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct AnalysisJson {
    entries: u64,
    messages: u64,
    filter_rejected_entries: u64,
    filter_accepted_entries: u64,
    filter_rescheduled_entries: u64,
    filter_rejected_messages: u64,
    filter_accepted_messages: u64,
    filter_rescheduled_messages: u64,
    aborted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_message_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_message_id: Option<String>,
}

async fn analyze(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    body: ResetCursorData,
) -> ApiResult<Json<AnalysisJson>> {
    let reason = "Analyze backlog on a partitioned topic is not allowed, please try do it on \
                  specific topic partition";
    broker.require_non_partitioned(&topic, reason).await?;
    let from = body.has_position().then(|| body.position()).transpose()?;
    let op = AdminOp::AnalyzeBacklog { subscription, from };
    let AdminResult::BacklogAnalysis(found) = broker.execute(&topic, op).await? else {
        return Err(ApiError::new(500, "the topic did not return an analysis"));
    };
    Ok(Json(AnalysisJson {
        entries: found.entries,
        messages: found.messages,
        filter_rejected_entries: found.rejected_entries,
        filter_accepted_entries: found.entries - found.rejected_entries,
        filter_rejected_messages: found.rejected_messages,
        filter_accepted_messages: found.messages.saturating_sub(found.rejected_messages),
        aborted: found.is_aborted,
        first_message_id: found.range.map(|(first, _)| first.to_string()),
        last_message_id: found.range.map(|(_, last)| last.to_string()),
        ..AnalysisJson::default()
    }))
}
