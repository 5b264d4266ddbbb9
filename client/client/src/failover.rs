//! Chooses the cluster that a client uses.

use crate::driver::{self, DriverHandle, Endpoint, Settings};
use crate::health::{Health, Verdict};
use crate::util::lock;
use crate::{Cluster, Error, Result};
use futures_util::future::join_all;
use hulse_model::TopicName;
use std::cmp::Reverse;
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
/// names answers too. The client's latest 16 topics take turns. One that refuses the topic, as for a
/// missing namespace, is used only if no other serves it. A check stores nothing, so it does not notice a cluster
/// that only lacks bookies.
///
/// Message ids, sequence ids, exclusive access and transactions belong to one cluster, so this happens at each
/// move, also when the broker reports that a topic has migrated:
///
/// | What | In the other cluster |
/// | --- | --- |
/// | Messages without a receipt | Are sent again, so both clusters may have them, and after a return one may have them twice. A chunked message starts again at its first chunk. A batch or chunk above that cluster's size limit fails. |
/// | Sequence ids | Go on above the last one that the cluster has from the producer's name, unless the application [chooses them](crate::MessageBuilder::sequence_id) |
/// | Exclusive access | Is asked for again, but never by fencing. The producer is [fenced](crate::ErrorKind::Fenced) if another has had exclusive access since it left that cluster, or if the topic has another producer now. In the second case, `WaitForExclusive` waits instead. |
/// | Received messages | Are [revoked](crate::ErrorKind::Revoked), and queued acks are dropped |
/// | A subscription | Continues where that cluster has it, or is created at the oldest message, also on the partitions that staging has not taken. [Replicate its state](crate::ConsumerBuilder::replicate_subscription_state) to have fewer duplicates. |
/// | A reader, a table view | Start again at the oldest message. Unless the topic has migrated, a view that has caught up removes the keys that it has not found again. |
/// | An id from another cluster | Is an error in a seek or an ack. A reader that is to start there starts at the oldest message. An id that was serialized does not tell its cluster. |
/// | An open transaction | Cannot go on, and times out where it is. New ones are opened in the client's cluster, so call [`switch_cluster`](crate::Client::switch_cluster) after a migration. |
///
/// The topics need the same partitions in all clusters. The client does not move to one in which a topic lacks a
/// partition that it uses, or has partitions although it uses none, and logs why. A producer or consumer that the other
/// cluster refuses logs that and keeps trying, until it is accepted or moves on. A terminated topic ends its producers.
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
            Ok(driver) => self.failover.is_some() && !self.health.answers(driver).await,
            Err(error) => error.is_retryable(),
        };
        if is_down {
            for other in &self.secondaries {
                if let Ok(driver) = other.connect(self.settings.clone()).await
                    && self.health.answers(&driver).await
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
        let mut primary = self.primary.lock().await;
        self.switch(driver, &target).await?;
        *primary = target;
        Ok(())
    }

    async fn switch(&self, driver: &DriverHandle, target: &Candidate) -> Result<()> {
        let probe = target.connect(self.settings.clone()).await?;
        let used = driver.ask(|state, reply| reply.send(Ok(state.used_topics())));
        self.health.check_partitions(&probe, &used.await?).await?;
        let open = driver.ask(|state, reply| reply.send(Ok(state.open_consumers())));
        let confirm = |id| driver.ask(move |state, reply| state.confirm_acks(id, reply));
        let _ = timeout(ACK_PATIENCE, join_all(open.await?.into_iter().map(confirm))).await;
        tracing::warn!("switching to the cluster at {}", target.hosts());
        let switched = driver.switch_to(target.endpoint.clone());
        let previous = std::mem::replace(&mut *lock(&self.current), target.clone());
        (switched.await).inspect_err(|_| *lock(&self.current) = previous)
    }

    /// Switches to the first of these clusters that can take the client, if any.
    async fn switch_to_first(&self, driver: &DriverHandle, targets: &[&Candidate]) {
        for target in targets {
            let Err(error) = self.switch(driver, target).await else {
                return;
            };
            let hosts = target.hosts();
            tracing::warn!("cannot switch to the cluster at {hosts}: {error}");
        }
    }

    async fn check(&self, cluster: &Candidate, topic: Option<&TopicName>) -> Verdict {
        let mut settings = self.settings.clone();
        settings.protocol.operation_timeout = self.health.patience();
        match cluster.connect(settings).await {
            Ok(driver) => self.health.check(&driver, topic).await,
            Err(_) => Verdict::Down,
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
            let check = async |cluster: &Candidate| self.check(cluster, topic.as_ref()).await;
            let return_delay = (failover.switch_back_delay).filter(|_| current.url != primary.url);
            let check_primary = async {
                match return_delay {
                    Some(_) => check(&primary).await,
                    None => Verdict::Down,
                }
            };
            let (of_primary, of_current) = tokio::join!(check_primary, check(&current));
            let mut targets = Vec::new();
            // A topic that neither serves, as in a deleted namespace, must not prevent the return for good.
            if let Some(delay) = return_delay
                && of_primary.max(of_current) > Verdict::Down
                && has_lasted(&mut up_since, of_primary >= of_current, delay)
            {
                targets.push(&primary);
            }
            let is_down = of_current < Verdict::Serves;
            if has_lasted(&mut down_since, is_down, failover.delay) {
                let all = [&primary].into_iter().chain(&self.secondaries);
                let others = Vec::from_iter(all.filter(|other| other.url != current.url));
                let verdicts = join_all(others.iter().map(|other| check(other))).await;
                let mut better = Vec::from_iter(verdicts.into_iter().zip(others));
                better.retain(|(verdict, _)| *verdict > of_current);
                better.sort_by_key(|(verdict, _)| Reverse(*verdict));
                targets.extend(better.into_iter().map(|(_, other)| other));
            }
            // The application may have chosen a cluster meanwhile.
            let latest = self.primary.lock().await;
            if latest.url == primary.url {
                self.switch_to_first(driver, &targets).await;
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
