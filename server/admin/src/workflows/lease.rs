//! The exclusive right to delete or expand a topic. A concurrent operation could overwrite or roll
//! back the other's markers.
//!
//! The lease ends with the broker's metadata session, and another broker then completes the
//! operation. Every change is conditioned on the lease, so a broker that was paused meanwhile
//! cannot touch a recreated topic.

use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_io::Rng;
use hulse_model::{TopicName, paths};
use hulse_os_io::OsRng;
use hulse_resources::ResourceRequest;
use serde::de::DeserializeOwned;
use std::time::Duration;

const RELEASE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A topic whose lease this broker holds.
pub struct LeasedTopic {
    pub(super) broker: BrokerFacade,
    pub(super) topic: TopicName,
    /// The path of the lease.
    pub(super) lease: String,
    may_exist: bool,
}

impl LeasedTopic {
    /// Returns 503 if another operation has the lease.
    pub async fn acquire(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<LeasedTopic> {
        let no_name = |error| ApiError::new(500, format!("cannot generate a lease name: {error}"));
        let name = OsRng::new().map_err(no_name)?.next_u64();
        // Created first, so that the lease is also released if the request times out.
        let mut leased = LeasedTopic {
            broker: broker.clone(),
            topic: topic.clone(),
            lease: format!("{}/{name:016x}", paths::topic_leases(topic)),
            may_exist: true,
        };
        let lease = leased.lease.clone();
        leased.may_exist = broker
            .metadata(ResourceRequest::AcquireLease { lease })
            .await?;
        if !leased.may_exist {
            let text = format!(
                "Topic {topic} is being deleted or its partitions are being updated; try again"
            );
            return Err(ApiError::new(503, text));
        }
        Ok(leased)
    }

    /// Runs a metadata request that takes effect only while the lease exists.
    pub(super) async fn metadata<T: DeserializeOwned>(
        &self,
        request: ResourceRequest,
    ) -> ApiResult<T> {
        let (lease, request) = (self.lease.clone(), Box::new(request));
        self.broker
            .metadata(ResourceRequest::Leased { lease, request })
            .await
    }

    /// Like `metadata`, without the result.
    pub(super) async fn update_metadata(&self, request: ResourceRequest) -> ApiResult<()> {
        self.metadata::<serde_json::Value>(request).await.map(drop)
    }

    /// Unlike a drop, waits until the next operation can take the lease.
    pub async fn release(mut self) {
        self.may_exist = !try_release(&self.broker, &self.lease).await;
    }
}

impl Drop for LeasedTopic {
    /// A lease that is left behind blocks the topic for the rest of the session.
    fn drop(&mut self) {
        if let (true, Ok(runtime)) = (self.may_exist, tokio::runtime::Handle::try_current()) {
            let (broker, lease) = (self.broker.clone(), self.lease.clone());
            runtime.spawn(async move {
                while !try_release(&broker, &lease).await {
                    tokio::time::sleep(RELEASE_RETRY_DELAY).await;
                }
            });
        }
    }
}

async fn try_release(broker: &BrokerFacade, lease: &str) -> bool {
    let lease = lease.to_owned();
    let released = broker.update_metadata(ResourceRequest::ReleaseLease { lease });
    released.await.is_ok()
}
