//! What keeps a broker from serving, for its health check and for `hulse cluster status`.

use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use crate::overview::{Problem, full_disk, unloadable};
use hulse_model::Backoff;
use hulse_model::paths::cluster::PROBLEMS;
use serde_json::json;

/// Shorter after the start, when an operator is most likely to look.
const REPORT_INTERVAL: Backoff = Backoff::from_millis(250, 10_000);

/// The problems of the stores and of this broker. Without `is_thorough`, of the stores only those that block writes.
pub async fn all(broker: &BrokerFacade, is_thorough: bool) -> ApiResult<Vec<Problem>> {
    let of_stores = broker.storage_problems(is_thorough).await;
    let mut all = Vec::from_iter(of_stores.into_iter().flat_map(serde_json::from_value));
    all.extend(full_disk(broker));
    all.extend(broker.self_check().problems());
    all.extend(unloadable(broker).await?);
    Ok(all)
}

/// Keeps this broker's problems in the metadata store, because the command does not ask brokers.
pub async fn report_continuously(broker: BrokerFacade) {
    let (path, mut is_stored) = (format!("{PROBLEMS}/{}", broker.id()), false);
    for reports in 0..=u32::MAX {
        tokio::time::sleep(REPORT_INTERVAL.delay(reports)).await;
        let Ok(mut found) = all(&broker, false).await else {
            continue;
        };
        // The command sees these itself.
        found.retain(|it| !["restorePending", "metadataStoreNotWritable"].contains(&&*it.kind));
        let value = (!found.is_empty()).then(|| json!(found).to_string().into());
        // It is written each time, because a lost session takes it along.
        if value.is_some() || is_stored {
            let result = broker.set_ephemeral(path.clone(), value).await;
            is_stored = !found.is_empty() || result.is_err();
        }
    }
}
