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
use hulse_resources::{Handler, Outcome, Response, View, leases};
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
        let acquire = |view: &mut View| leases::acquire(view, &lease.path);
        lease.may_exist = match outer {
            Some(outer) => outer.change(acquire).await?,
            None => broker.change_metadata(acquire).await?,
        };
        match lease.may_exist {
            true => Ok(lease),
            false => Err(ApiError::new(503, busy)),
        }
    }

    pub fn path(&self) -> &str {
        &self.path
    }

    /// Reads resources, and fails unless the lease exists.
    pub async fn read<T: Response>(&self, handler: impl Handler<T>) -> ApiResult<T> {
        let read = self.broker.read_metadata(|view| {
            leases::check(view, &self.path)?;
            handler(view)
        });
        read.await
    }

    /// Makes a change that takes effect only while the lease exists.
    pub async fn change<T: Response>(&self, handler: impl Handler<Outcome<T>>) -> ApiResult<T> {
        let guarded = self
            .broker
            .change_metadata(|view| leases::guard(view, &self.path, &handler));
        guarded.await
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
    broker
        .change_metadata(|_| leases::release(lease))
        .await
        .is_ok()
}
