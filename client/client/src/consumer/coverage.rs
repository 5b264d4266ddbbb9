//! Runs a consumer's staging planner and carries out its decisions.

use super::{Partition, Subscription};
use crate::staging::{Action, LAG_PERIOD, Planner, TICK};
use crate::util::lock;
use crate::{ErrorKind, Position, Staging};
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

/// How long a shed partition waits for the application to finish its messages.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Never returns if the consumer has staging.
pub(super) async fn run(subscription: &Subscription) {
    let (Some(staging), Some(planner)) = (&subscription.options.staging, &subscription.planner)
    else {
        return;
    };
    let runner = Runner {
        subscription,
        staging,
        planner,
        origin: Instant::now(),
    };
    tokio::join!(runner.plan(), runner.observe_lag());
}

struct Runner<'a> {
    subscription: &'a Subscription,
    staging: &'a Staging,
    planner: &'a Mutex<Planner>,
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
                        running.push(self.subscribe(partition, window).boxed());
                    }
                    Action::Window { window, .. } => (self.subscription.client.driver())
                        .run(move |state| state.set_window_limit(id, window)),
                    Action::Release { .. } => running.push(self.release(partition).boxed()),
                }
            }
        }
    }

    fn tick(&self) -> std::io::Result<Vec<Action>> {
        let usage = self.staging.memory().sample()?;
        let partitions = self.subscription.partitions();
        let mut planner = lock(self.planner);
        for partition in partitions.iter().filter(|it| it.is_open()) {
            planner.observe(partition.id, partition.observe());
        }
        Ok(planner.tick(self.origin.elapsed(), usage))
    }

    /// Starts at once, so that later actions find the consumer.
    fn subscribe(&self, partition: Arc<Partition>, window: u32) -> impl Future<Output = ()> {
        tracing::debug!("staging takes {}", partition.name);
        let subscription = self.subscription;
        let command = subscription.subscribe_command(&partition, Position::Earliest);
        let opened = subscription.open(&partition, command, window, 0);
        async move {
            // If it was closed meanwhile, `release` reports it.
            if let Err(error) = opened.await
                && error.kind() != ErrorKind::Closed
            {
                if error.kind() != ErrorKind::Busy {
                    tracing::warn!("cannot subscribe to {} now: {error}", partition.name);
                }
                lock(self.planner).released(self.origin.elapsed(), partition.id);
            }
        }
    }

    async fn release(&self, partition: Arc<Partition>) {
        tracing::debug!("staging releases {}", partition.name);
        let id = partition.id;
        let driver = self.subscription.client.driver();
        driver.run(move |state| state.drain(id));
        let started = Instant::now();
        loop {
            sleep(TICK).await;
            // The rest of an open batch counts as a delivery until it is looked at.
            lock(&self.subscription.unpacker).remove_stale();
            if partition.deliveries.load(Relaxed) == 0 || started.elapsed() >= DRAIN_TIMEOUT {
                break;
            }
        }
        if let Err(error) = self.subscription.close_partition(&partition).await {
            tracing::warn!("messages of {} may be redelivered: {error}", partition.name);
        }
        lock(self.planner).released(self.origin.elapsed(), id);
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
