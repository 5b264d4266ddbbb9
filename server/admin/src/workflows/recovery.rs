//! Completes the deletions and expansions that have lost their lease.

use super::{Condition, LeasedTopic, Workflows};
use crate::http::error::ApiResult;
use hulse_broker::handle::Changes;
use hulse_events::AdminOp;
use hulse_events::topic_state::Deletion;
use hulse_model::{TopicName, paths};
use hulse_resources::{topic_state, topics};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a broker leaves an operation alone that it could not complete. Its own
/// attempt releases a lease, which would otherwise start the next one at once.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The pause between listings of the states while many leases change.
const LISTING_DELAY: Duration = Duration::from_millis(200);

impl Workflows {
    /// Completes the operations that a previous process left unfinished.
    pub async fn resume_interrupted(&self) {
        self.resume_except(&mut BTreeMap::new()).await;
    }

    /// Completes unfinished operations now and whenever a lease disappears.
    pub async fn resume_continuously(&self) {
        let leases = match self.broker.watch_metadata(paths::TOPIC_LEASES) {
            Ok(leases) => leases,
            Err(error) => return tracing::error!("cannot resume topic deletions: {error}"),
        };
        let mut failed = BTreeMap::new();
        loop {
            failed.retain(|_, at: &mut Instant| at.elapsed() < RETRY_DELAY);
            self.resume_except(&mut failed).await;
            sleep(LISTING_DELAY).await;
            drop(timeout(RETRY_DELAY, leases.next(Changes::default())).await);
        }
    }

    /// Reopens namespaces now, and whenever one's lease or the metadata session changes.
    pub async fn reopen_continuously(&self) {
        let leases = match self.broker.watch_metadata(paths::NAMESPACE_LEASES) {
            Ok(leases) => leases,
            Err(error) => return tracing::error!("cannot watch namespace deletions: {error}"),
        };
        loop {
            while let Err(error) = self.reopen_namespaces().await {
                tracing::warn!("cannot look for interrupted namespace deletions: {error}");
                sleep(Duration::from_secs(5)).await;
            }
            // Its own attempt on a lease is a change too.
            sleep(Duration::from_secs(1)).await;
            leases.next(Changes::default()).await;
        }
    }

    /// Skips the topics in `failed`, and adds those that stay unfinished.
    async fn resume_except(&self, failed: &mut BTreeMap<TopicName, Instant>) {
        let topics = self
            .broker
            .read_metadata(topic_state::list_interrupted)
            .await;
        let topics = topics.unwrap_or_else(|error| {
            tracing::warn!("cannot resume interrupted topic deletions: {error}");
            Vec::new()
        });
        for topic in topics {
            if failed.contains_key(&topic) {
                continue;
            }
            // An admin request or another broker may be faster.
            let Ok(leased) = LeasedTopic::acquire(&self.broker, &topic).await else {
                continue;
            };
            if let Err(error) = leased.resume().await {
                tracing::warn!(
                    "cannot complete the deletion or expansion of {topic}: {error}; this will be retried"
                );
                failed.insert(topic, Instant::now());
            }
            leased.release().await;
        }
    }
}

impl LeasedTopic {
    async fn resume(&self) -> ApiResult<()> {
        let (topic, lease) = (&self.topic, &self.lease);
        // Read again under the lease: the operation may have completed.
        let Some(state) = lease.read(|view| topic_state::get(view, topic)).await? else {
            return Ok(());
        };
        match (state.deletion, state.partitions) {
            (Some(Deletion::Deleting), _) => {
                // An older release may have begun it.
                lease
                    .change(|view| topic_state::decide_deletion(view, topic))
                    .await?;
                self.clean_up(state).await?;
                tracing::info!("completed the interrupted deletion of {}", self.topic);
                Ok(())
            }
            // Its caller got no answer, and the topic may have been needed since.
            (Some(Deletion::Closing), _) => {
                if state.inactive {
                    lease
                        .change(|view| topics::mark_partitioned_deleted(view, topic, false))
                        .await?;
                }
                self.cancel_deletion().await
            }
            (None, Some(partitions)) => self.expand(partitions, 0).await,
            // An older release was deleting it. Opening a log that it has marked completes that.
            (None, None) => match self
                .broker
                .execute_leased(&self.topic, AdminOp::Open, self.lease.path())
                .await
            {
                Err(error) if !error.is_not_found() => Err(error),
                Err(_) if self.topic.partition().is_none() => {
                    self.delete_if(Condition::Empty).await.map(drop)
                }
                _ => self.cancel_deletion().await,
            },
        }
    }
}
