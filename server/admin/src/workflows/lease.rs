//! The exclusive right to delete or expand a topic, or to delete a namespace. A concurrent operation
//! could overwrite or roll back the other's markers.
//!
//! The lease ends with the broker's metadata session, and another broker can then complete the
//! operation. Every change is conditioned on the lease, so a broker that was held up meanwhile
//! cannot touch a recreated topic or namespace.

use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_io::Rng;
use hulse_model::{TopicName, paths};
use hulse_os_io::OsRng;
use hulse_resources::ResourceRequest;
use serde::de::DeserializeOwned;
use std::time::Duration;

const RELEASE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A lease that this broker holds.
pub struct Lease {
    broker: BrokerFacade,
    path: String,
    may_exist: bool,
}

impl Lease {
    /// Takes the only lease below `parent`, provided that `outer` still exists. Returns 503 with the
    /// text `busy` if another operation has it.
    pub async fn acquire(
        broker: &BrokerFacade,
        parent: &str,
        outer: Option<&Lease>,
        busy: String,
    ) -> ApiResult<Lease> {
        let no_name = |error| ApiError::new(500, format!("cannot generate a lease name: {error}"));
        let name = OsRng::new().map_err(no_name)?.next_u64();
        // Created first, so that the lease is also released if the request times out.
        let mut lease = Lease {
            broker: broker.clone(),
            path: format!("{parent}/{name:016x}"),
            may_exist: true,
        };
        let request = ResourceRequest::AcquireLease {
            lease: lease.path.clone(),
        };
        lease.may_exist = match outer {
            Some(outer) => outer.metadata(request).await?,
            None => broker.metadata(request).await?,
        };
        match lease.may_exist {
            true => Ok(lease),
            false => Err(ApiError::new(503, busy)),
        }
    }

    pub fn path(&self) -> &str {
        &self.path
    }

    /// Runs a metadata request that takes effect only while the lease exists.
    pub async fn metadata<T: DeserializeOwned>(&self, request: ResourceRequest) -> ApiResult<T> {
        let (lease, request) = (self.path.clone(), Box::new(request));
        self.broker
            .metadata(ResourceRequest::Leased { lease, request })
            .await
    }

    /// Like `metadata`, without the result.
    pub async fn update_metadata(&self, request: ResourceRequest) -> ApiResult<()> {
        self.metadata::<serde_json::Value>(request).await.map(drop)
    }

    /// Unlike a drop, waits until the next operation can take the lease.
    pub async fn release(mut self) {
        self.may_exist = !try_release(&self.broker, &self.path).await;
    }
}

impl Drop for Lease {
    /// A lease that is left behind blocks other operations for the rest of the session.
    fn drop(&mut self) {
        if let (true, Ok(runtime)) = (self.may_exist, tokio::runtime::Handle::try_current()) {
            let (broker, lease) = (self.broker.clone(), self.path.clone());
            runtime.spawn(async move {
                while !try_release(&broker, &lease).await {
                    tokio::time::sleep(RELEASE_RETRY_DELAY).await;
                }
            });
        }
    }
}

/// A topic whose lease this broker holds.
pub struct LeasedTopic {
    pub(super) broker: BrokerFacade,
    pub(super) topic: TopicName,
    pub(super) lease: Lease,
    /// The lease was taken for the deletion of the topic's namespace.
    pub(super) goes_with_namespace: bool,
}

impl LeasedTopic {
    /// Returns 503 if another operation has the lease.
    pub async fn acquire(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<LeasedTopic> {
        LeasedTopic::acquire_within(broker, topic, None).await
    }

    /// Also fails if the lease on the deletion of its namespace is given and has ended.
    pub(super) async fn acquire_within(
        broker: &BrokerFacade,
        topic: &TopicName,
        namespace: Option<&Lease>,
    ) -> ApiResult<LeasedTopic> {
        let busy = format!(
            "Topic {topic} is being deleted or its partitions are being updated; try again"
        );
        Ok(LeasedTopic {
            lease: Lease::acquire(broker, &paths::topic_leases(topic), namespace, busy).await?,
            broker: broker.clone(),
            topic: topic.clone(),
            goes_with_namespace: namespace.is_some(),
        })
    }

    pub async fn release(self) {
        self.lease.release().await;
    }
}

async fn try_release(broker: &BrokerFacade, lease: &str) -> bool {
    let lease = lease.to_owned();
    let released = broker.update_metadata(ResourceRequest::ReleaseLease { lease });
    released.await.is_ok()
}
