//! Runs a consumer's staging planner and carries out its decisions.

use super::{Partition, Subscription};
use crate::client::BACKOFF_MAX;
use crate::memory::MemoryShare;
use crate::staging::{Action, LAG_PERIOD, Planner, TICK};
use crate::util::lock;
use crate::{ErrorKind, Position, Staging};
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hulse_model::Backoff;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

/// How long a partition waits for the application to answer its messages before it is closed.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The first pause before the subscription is tried again on the partitions that may still lack it.
const SUBSCRIBE_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Never returns if the consumer has staging. `reconnects` must be older than its first subscription.
pub(super) async fn run(subscription: &Subscription, reconnects: watch::Receiver<()>) {
    let (Some(staging), Some(planner)) = (&subscription.options.staging, &subscription.planner)
    else {
        return;
    };
    let runner = Runner {
        subscription,
        staging,
        planner,
        share: staging.memory().share(),
        origin: Instant::now(),
    };
    tokio::join!(
        runner.plan(),
        runner.observe_lag(),
        runner.keep_subscriptions(reconnects)
    );
}

struct Runner<'a> {
    subscription: &'a Subscription,
    staging: &'a Staging,
    planner: &'a Mutex<Planner>,
    share: MemoryShare,
    origin: Instant,
}

impl Runner<'_> {
    async fn plan(&self) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut running = FuturesUnordered::new();
        let mut has_warned = false;
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                Some(()) = running.next() => continue,
            }
            let actions = self.tick().unwrap_or_else(|error| {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!("staging waits until the memory can be measured: {error}");
                }
                Vec::new()
            });
            for action in actions {
                let (Action::Subscribe { id, .. }
                | Action::Window { id, .. }
                | Action::Release { id }) = action;
                let Some(partition) = lock(&self.subscription.partitions).get(&id).cloned() else {
                    continue;
                };
                match action {
                    Action::Subscribe { window, .. } => {
                        partition.window_limit.store(window, Relaxed);
                        running.push(self.subscribe(partition).boxed());
                    }
                    Action::Window { window, .. } => {
                        partition.window_limit.store(window, Relaxed);
                        partition.replenish();
                    }
                    Action::Release { .. } => running.push(self.release(partition).boxed()),
                }
            }
        }
    }

    fn tick(&self) -> std::io::Result<Vec<Action>> {
        let usage = self.staging.memory().sample()?;
        let partitions = self.subscription.partitions();
        let mut planner = lock(self.planner);
        for partition in &partitions {
            if partition.is_deleted.load(Relaxed) {
                // Discovery adds it anew if it exists again.
                planner.remove(partition.id);
            } else if partition.is_open() {
                planner.observe(partition.id, partition.observe());
            }
        }
        let budget = &self.subscription.queue.budget;
        planner.observe_process(budget.unpacked(), self.share.consumers());
        let actions = planner.tick(self.origin.elapsed(), usage);
        let (limit, hard_limit) = planner.limits();
        budget.set_staged_limits(limit, hard_limit);
        let should_trim = planner.should_trim();
        drop(planner);
        if should_trim {
            self.staging.memory().trim();
        }
        Ok(actions)
    }

    async fn subscribe(&self, partition: Arc<Partition>) {
        let subscription = self.subscription;
        let _transition = partition.transition.lock().await;
        if !lock(&subscription.partitions).contains_key(&partition.id) {
            return;
        }
        tracing::debug!("staging takes {}", partition.name);
        let command = subscription.subscribe_command(&partition, Position::Earliest);
        let opened = subscription.open(&partition, command);
        if let Err(error) = (subscription.client.in_time("accept the consumer", opened)).await {
            if !matches!(error.kind(), ErrorKind::Busy | ErrorKind::Closed) {
                tracing::warn!("cannot subscribe to {} now: {error}", partition.name);
            }
            let _ = subscription.close_partition(&partition).await;
            (partition.is_deleted).store(error.kind() == ErrorKind::NotFound, Relaxed);
            lock(self.planner).refused(self.origin.elapsed(), partition.id);
        }
    }

    async fn release(&self, partition: Arc<Partition>) {
        tracing::debug!("staging releases {}", partition.name);
        let (id, driver) = (partition.id, self.subscription.client.driver());
        let transition = partition.transition.lock().await;
        driver.run(move |state| state.drain(id));
        // The application may seek while it holds a message.
        drop(transition);
        let started = Instant::now();
        loop {
            sleep(TICK).await;
            // The rest of an open batch counts as unanswered until it is looked at.
            lock(&self.subscription.unpacker).remove_stale();
            if partition.is_settled() || started.elapsed() >= DRAIN_TIMEOUT {
                break;
            }
        }
        let _transition = partition.transition.lock().await;
        if let Err(error) = self.subscription.close_partition(&partition).await {
            tracing::warn!("messages of {} may be redelivered: {error}", partition.name);
        }
        lock(self.planner).released(self.origin.elapsed(), id);
    }

    /// Creates the subscription on every partition again after each reconnect. The broker may be that of another
    /// cluster, or have a new topic of the same name, and keeps no message for a subscription that it lacks.
    /// A refusal is not final, as for the partitions that are taken.
    async fn keep_subscriptions(&self, mut reconnects: watch::Receiver<()>) {
        let subscription = self.subscription;
        let backoff = Backoff::new(SUBSCRIBE_RETRY_DELAY, BACKOFF_MAX);
        let (mut doubtful, mut failures) = (Vec::new(), 0);
        loop {
            let delay = backoff.fail(&mut failures);
            tokio::select! {
                Ok(()) = reconnects.changed() => (doubtful, failures) = (subscription.partitions(), 0),
                () = sleep(delay), if !doubtful.is_empty() => {}
                else => return,
            }
            doubtful.retain(|partition| lock(&subscription.partitions).contains_key(&partition.id));
            let create = |partition: Arc<Partition>| async move {
                let created = subscription.create_subscription(&partition, Position::Earliest);
                let error = created.await.err()?;
                if failures == 0 && !error.is_retryable() {
                    let topic = &partition.name;
                    tracing::warn!("cannot subscribe to {topic} now: {error}; trying again");
                }
                Some(partition)
            };
            let failed = join_all(std::mem::take(&mut doubtful).into_iter().map(create)).await;
            doubtful.extend(failed.into_iter().flatten());
        }
    }

    async fn observe_lag(&self) {
        while self.staging.wants_lag() {
            let partitions = self.subscription.partitions();
            let open = partitions.iter().filter(|it| it.is_open());
            join_all(open.map(|partition| async {
                // The planner copes with a missing value.
                if let Ok(backlog) = self.subscription.client.backlog(partition.id).await {
                    lock(self.planner).observe_lag(self.origin.elapsed(), partition.id, backlog);
                }
            }))
            .await;
            sleep(LAG_PERIOD).await;
        }
    }
}
