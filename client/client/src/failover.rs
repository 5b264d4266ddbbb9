//! Chooses the cluster that a client uses.

use crate::driver::{self, DriverHandle, Endpoint, Settings};
use crate::health::Health;
use crate::util::lock;
use crate::{Cluster, Error, Result};
use futures_util::future::join_all;
use hulse_model::TopicName;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a switch waits for the confirmation of the acks so far.
const ACK_PATIENCE: Duration = Duration::from_secs(1);

/// The least time that a check allows each host.
const CHECK_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// Moves a client to another cluster while its primary one is down, and back; see
/// [`ClientBuilder::failover`](crate::ClientBuilder::failover). A cluster is up if it accepts a
/// connection with the credentials, answers the lookup of a topic that the client uses, and the broker that it
/// names answers too. The client's latest 16 topics take turns. A check stores nothing, so it does not notice
/// a cluster that only lacks bookies.
///
/// Message ids, sequence ids, exclusive access and transactions belong to one cluster, so this happens at each
/// move, also when the broker reports that a topic has migrated:
///
/// | What | In the other cluster |
/// | --- | --- |
/// | Messages without a receipt | Are sent again, so both clusters may have them, and after a return one may have them twice. A chunked message starts again at its first chunk. |
/// | Sequence ids | Go on above the last one that the cluster has from the producer's name, unless the application [chooses them](crate::MessageBuilder::sequence_id) |
/// | Exclusive access | Is asked for again, but never by fencing. The producer is [fenced](crate::ErrorKind::Fenced) if another has had exclusive access since it left that cluster, or if the topic has another producer now. In the second case, `WaitForExclusive` waits instead. |
/// | Received messages | Are [revoked](crate::ErrorKind::Revoked), and queued acks are dropped |
/// | A subscription | Continues where that cluster has it, or is created at the oldest message, also on the partitions that staging has not taken. [Replicate its state](crate::ConsumerBuilder::replicate_subscription_state) to have fewer duplicates. |
/// | A reader, a table view | Start again at the oldest message. Unless the topic has migrated, a view that has caught up removes the keys that it has not found again. |
/// | An id from before | Is an error in a seek or an ack. A reader that is to start there starts at the oldest message. An id that was serialized does not tell its cluster. |
/// | An open transaction | Cannot go on, and times out where it is. New ones are opened in the client's cluster, so call [`switch_cluster`](crate::Client::switch_cluster) after a migration. |
///
/// The topics need the same partitions in all clusters. A producer or consumer that the other cluster
/// refuses logs that and keeps trying, until it is accepted or moves on.
///
/// ```no_run
/// # async fn example() -> hulse_client::Result<()> {
/// use hulse_client::{Client, Failover};
///
/// let failover = Failover::to(["pulsar://west.example:6650"]);
/// let client = Client::builder("pulsar://east.example:6650").failover(failover).connect().await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Failover {
    clusters: Vec<Cluster>,
    delay: Duration,
    switch_back_delay: Option<Duration>,
    check_interval: Duration,
}

impl Failover {
    /// The first of these that is up replaces the primary cluster.
    pub fn to(clusters: impl IntoIterator<Item = impl Into<Cluster>>) -> Failover {
        Failover {
            clusters: clusters.into_iter().map(Into::into).collect(),
            delay: Duration::from_secs(30),
            switch_back_delay: Some(Duration::from_secs(60)),
            check_interval: Duration::from_secs(10),
        }
    }

    /// How long the cluster in use must fail every check. Sends [time
    /// out](crate::ProducerBuilder::send_timeout) meanwhile as usual. Default: 30 s.
    pub fn delay(self, delay: Duration) -> Failover {
        Failover { delay, ..self }
    }

    /// How long the primary cluster must pass every check before the client returns. A check that the
    /// cluster in use fails too does not count. With `None` it stays as long as the other is up. Default: 60 s.
    pub fn switch_back_delay(self, switch_back_delay: Option<Duration>) -> Failover {
        Failover {
            switch_back_delay,
            ..self
        }
    }

    /// The time between two checks. A check waits as long, but at least 2 s, for its connection and then for
    /// its lookup. Default: 10 s.
    pub fn check_interval(self, check_interval: Duration) -> Failover {
        Failover {
            check_interval,
            ..self
        }
    }
}

#[derive(Clone)]
struct Candidate {
    url: String,
    endpoint: Endpoint,
}

pub(crate) struct Selector {
    settings: Settings,
    defaults: Cluster,
    failover: Option<Failover>,
    health: Health,
    secondaries: Vec<Candidate>,
    current: Mutex<Candidate>,
    /// Locked during a switch.
    primary: tokio::sync::Mutex<Candidate>,
}

impl Selector {
    pub fn new(
        settings: Settings,
        first: Cluster,
        endpoint: Endpoint,
        failover: Option<Failover>,
    ) -> Result<Arc<Selector>> {
        if (failover.as_ref())
            .is_some_and(|it| it.clusters.is_empty() || it.check_interval.is_zero())
        {
            return Err(Error::invalid(
                "a failover needs a cluster, and a check interval above zero",
            ));
        }
        let primary = Candidate::new(&settings, &first, endpoint)?;
        let interval = failover
            .as_ref()
            .map_or(Duration::ZERO, |it| it.check_interval);
        let mut selector = Selector {
            health: Health::new(&settings, interval.max(CHECK_TIMEOUT_MIN)),
            settings,
            defaults: first,
            failover,
            secondaries: Vec::new(),
            current: Mutex::new(primary.clone()),
            primary: primary.into(),
        };
        let clusters = selector.failover.iter().flat_map(|it| &it.clusters);
        selector.secondaries =
            (clusters.map(|it| selector.candidate(it.clone()))).collect::<Result<_>>()?;
        Ok(Arc::new(selector))
    }

    fn candidate(&self, cluster: Cluster) -> Result<Candidate> {
        let cluster = cluster.with_defaults(&self.defaults);
        Candidate::new(&self.settings, &cluster, cluster.endpoint(false)?)
    }

    pub fn service_url(&self) -> String {
        lock(&self.current).url.clone()
    }

    /// Has the checks look this topic up.
    pub fn note_topic(&self, topic: &TopicName) {
        if self.failover.is_some() {
            self.health.note_topic(topic);
        }
    }

    /// Starts the client's driver in the first cluster that is up, or else in the primary one if that connects.
    pub async fn connect(self: &Arc<Selector>) -> Result<DriverHandle> {
        let primary = self.primary.lock().await.clone();
        let mut connected = primary.connect(self.settings.clone()).await;
        let is_down = match &connected {
            Ok(driver) => self.failover.is_some() && !self.health.serves(driver, None).await,
            Err(error) => error.is_retryable(),
        };
        if is_down {
            for other in &self.secondaries {
                if let Ok(driver) = other.connect(self.settings.clone()).await
                    && self.health.serves(&driver, None).await
                {
                    tracing::warn!("{} is down; using {}", primary.hosts(), other.hosts());
                    (connected, *lock(&self.current)) = (Ok(driver), other.clone());
                    break;
                }
            }
        }
        let driver = connected?;
        if let Some(failover) = self.failover.clone() {
            let (selector, driver) = (self.clone(), driver.clone());
            tokio::spawn(async move {
                tokio::select! {
                    () = driver.stopped() => {}
                    () = selector.watch(&driver, &failover) => {}
                }
            });
        }
        Ok(driver)
    }

    pub async fn switch_primary(&self, driver: &DriverHandle, cluster: Cluster) -> Result<()> {
        let target = self.candidate(cluster)?;
        target.connect(self.settings.clone()).await?;
        let mut primary = self.primary.lock().await;
        self.switch(driver, &target).await?;
        *primary = target;
        Ok(())
    }

    async fn switch(&self, driver: &DriverHandle, target: &Candidate) -> Result<()> {
        let open = driver.ask(|state, reply| reply.send(Ok(state.open_consumers())));
        let confirm = |id| driver.ask(move |state, reply| state.confirm_acks(id, reply));
        let _ = timeout(ACK_PATIENCE, join_all(open.await?.into_iter().map(confirm))).await;
        tracing::warn!("switching to the cluster at {}", target.hosts());
        let switched = driver.switch_to(target.endpoint.clone());
        let previous = std::mem::replace(&mut *lock(&self.current), target.clone());
        (switched.await).inspect_err(|_| *lock(&self.current) = previous)
    }

    async fn is_up(&self, cluster: &Candidate, topic: Option<&TopicName>) -> bool {
        let mut settings = self.settings.clone();
        settings.protocol.operation_timeout = self.health.patience();
        match cluster.connect(settings).await {
            Ok(driver) => self.health.serves(&driver, topic).await,
            Err(_) => false,
        }
    }

    /// Never returns.
    async fn watch(&self, driver: &DriverHandle, failover: &Failover) {
        // Since when the current cluster has been down, and the primary one up again.
        let (mut down_since, mut up_since, mut checked) = (None, None, String::new());
        let has_lasted = |since: &mut Option<Instant>, is_so: bool, delay| {
            *since = since.or(Some(Instant::now())).filter(|_| is_so);
            since.is_some_and(|it| it.elapsed() >= delay)
        };
        loop {
            sleep(failover.check_interval).await;
            let (primary, current) = (
                self.primary.lock().await.clone(),
                lock(&self.current).clone(),
            );
            if std::mem::replace(&mut checked, current.url.clone()) != current.url {
                (down_since, up_since) = (None, None);
            }
            let topic = self.health.next_topic();
            let is_up = async |cluster: &Candidate| self.is_up(cluster, topic.as_ref()).await;
            let return_delay = (failover.switch_back_delay).filter(|_| current.url != primary.url);
            let (is_primary_up, is_current_up) = tokio::join!(
                async { return_delay.is_some() && is_up(&primary).await },
                is_up(&current)
            );
            let mut target = None;
            // A topic that neither serves, as in a deleted namespace, must not prevent the return for good.
            if let Some(delay) = return_delay.filter(|_| is_primary_up || is_current_up) {
                target = has_lasted(&mut up_since, is_primary_up, delay).then_some(&primary);
            }
            if target.is_none() && has_lasted(&mut down_since, !is_current_up, failover.delay) {
                for other in [&primary].into_iter().chain(&self.secondaries) {
                    if target.is_none() && other.url != current.url && is_up(other).await {
                        target = Some(other);
                    }
                }
            }
            // The application may have chosen a cluster meanwhile.
            let latest = self.primary.lock().await;
            if let Some(target) = target.filter(|_| latest.url == primary.url)
                && let Err(error) = self.switch(driver, target).await
            {
                tracing::warn!(
                    "cannot switch to the cluster at {}: {error}",
                    target.hosts()
                );
            }
        }
    }
}

impl Candidate {
    fn new(settings: &Settings, cluster: &Cluster, endpoint: Endpoint) -> Result<Candidate> {
        if endpoint.url.is_http && settings.prefer_service_url {
            let text = "prefer_service_url needs a pulsar:// or pulsar+ssl:// URL";
            return Err(Error::invalid(text));
        }
        if endpoint.url.is_tls != settings.protocol.use_tls {
            return Err(Error::invalid(
                "either all clusters of a client use TLS, or none",
            ));
        }
        let url = cluster.url().to_owned();
        Ok(Candidate { url, endpoint })
    }

    /// For the log, because a URL may have a password.
    fn hosts(&self) -> String {
        self.endpoint.url.addresses.join(",")
    }

    /// The driver ends with its last handle.
    async fn connect(&self, settings: Settings) -> Result<DriverHandle> {
        let (driver, connected) = driver::start(settings, self.endpoint.clone());
        connected.await.map(|()| driver)
    }
}
