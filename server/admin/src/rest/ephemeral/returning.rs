//! A consumer that outlasts a reset creates its subscription again, by default after the last message. A
//! reset therefore waits for such consumers, or they would miss what the test sends next.

use super::POLL_INTERVAL;
use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use hulse_model::TopicName;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Clients reconnect after about 100 ms.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A topic and a subscription.
pub type Subscription = (String, String);

/// The durable subscriptions that have consumers. Those of partitions cannot return, because the
/// partitioned topic is deleted.
pub async fn in_use(broker: &BrokerFacade) -> ApiResult<Vec<Subscription>> {
    let mut all = Vec::new();
    for topic in broker.loaded_topics().await? {
        if topic.partition().is_none()
            && matches!(broker.is_in_use(&topic).await, Ok(true))
            && let Ok(details) = broker.stats(&topic).await
        {
            let subscriptions = details.stats.subscriptions.into_iter();
            let used = subscriptions.filter(|it| it.is_durable && !it.consumers.is_empty());
            all.extend(used.map(|it| (topic.to_string(), it.name)));
        }
    }
    Ok(all)
}

/// Waits until these exist again, except in the namespaces that are gone.
pub async fn wait_for(broker: &BrokerFacade, subscriptions: &[Subscription]) {
    let deadline = Instant::now() + TIMEOUT;
    for (topic, name) in subscriptions {
        let Ok(topic) = TopicName::parse(topic) else {
            continue;
        };
        if broker.namespace_policies(topic.namespace()).await.is_err() {
            continue;
        }
        while !(broker.stats(&topic).await)
            .is_ok_and(|it| it.stats.subscriptions.iter().any(|it| it.name == *name))
        {
            if Instant::now() >= deadline {
                tracing::warn!(
                    "no consumer of {name:?} on {topic} has returned within {TIMEOUT:?} of the reset"
                );
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
