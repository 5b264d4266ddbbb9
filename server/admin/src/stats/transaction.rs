//! The open transaction that holds a topic back. This is a Hulse extension.

use hulse_model::WallTime;
use hulse_topic::TopicStats;
use serde::Serialize;

/// The last three fields are null until its coordinator has answered.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OldestTransaction {
    id: String,
    first_message: String,
    owner: Option<String>,
    age_millis: Option<u64>,
    timeout_millis: Option<u64>,
}

impl OldestTransaction {
    pub fn of(stats: &TopicStats, now: WallTime) -> Option<OldestTransaction> {
        let (id, first, info) = stats.transactions.as_ref()?.oldest.as_ref()?;
        let info = info.as_ref();
        Some(OldestTransaction {
            id: id.to_string(),
            first_message: first.to_string(),
            owner: info.and_then(|info| info.owner.clone()),
            age_millis: info.map(|info| now.0.saturating_sub(info.opened_at.0)),
            timeout_millis: info.map(|info| info.timeout_ms),
        })
    }
}
