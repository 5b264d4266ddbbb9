//! The client and its options.

use crate::closing::Closing;
use crate::driver::{self, DriverHandle};
use crate::failover::Selector;
use crate::gateway;
use crate::transaction::{Coordinators, Transactions};
use crate::util::random;
use crate::{
    ClientStats, Cluster, ConsumerBuilder, Credentials, Error, Failover, ProducerBuilder,
    ReaderBuilder, Result, TableViewBuilder, Transaction, TransactionId,
};
use hulse_model::TopicName;
use hulse_pulsar_wire::client::ClientSettings;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest wait before a reconnect or another attempt to open a producer or consumer.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// A connection to a Pulsar cluster. Clones share one connection per broker.
///
/// The client reconnects by itself, and its producers and consumers follow a topic that has migrated to
/// another cluster, with the same credentials; see [`Failover`] for what that means. It runs on the tokio
/// runtime that it was created on, until it is closed or until it and all its producers and consumers are
/// dropped. If that runtime ends first, they all fail as after a close.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    driver: DriverHandle,
    runtime: Handle,
    operation_timeout: Duration,
    discovery_interval: Duration,
    last_id: AtomicU64,
    /// The latest error after which a request was repeated, and when.
    last_retried: Mutex<Option<(Instant, String)>>,
    coordinators: Coordinators,
    transactions: Transactions,
    selector: Arc<Selector>,
    closing: Closing,
    has_spans: bool,
    /// The task of each producer, consumer and ending transaction holds a receiver until it is done.
    is_closing: watch::Sender<bool>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.driver.run(|state| state.stop(Error::closed("client")));
    }
}

/// The options of a [`Client`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientBuilder {
    cluster: Cluster,
    failover: Option<Failover>,
    listener_name: Option<String>,
    has_spans: bool,
    operation_timeout: Duration,
    keepalive_interval: Duration,
    reconnect_timeout: Option<Duration>,
    discovery_interval: Duration,
    prefer_service_url: bool,
    pub(crate) dialer: Option<Arc<dyn gateway::Dialer>>,
    pub(crate) gateway: Option<gateway::Caller>,
}

impl Client {
    /// Connects with the default options; see [`Client::builder`].
    pub async fn connect(url: impl Into<String>) -> Result<Client> {
        Client::builder(url).connect().await
    }

    /// Starts a client for a broker or proxy at `pulsar://host:port` or `pulsar+ssl://host:port`.
    /// With `http://` or `https://`, topics are looked up through the REST API. Several hosts,
    /// separated by commas or semicolons, are tried in turn. As in Java, a path has no meaning.
    ///
    /// The default ports are 6650, 6651, 80 and 443. An HTTP lookup follows up to 20 redirects and
    /// sends the credentials to each, so it refuses one that changes the scheme. A response may
    /// have 32 MiB. At most 16 lookups run at a time, each on a connection of its own.
    pub fn builder(url: impl Into<String>) -> ClientBuilder {
        ClientBuilder {
            cluster: Cluster::new(url),
            failover: None,
            listener_name: None,
            has_spans: false,
            operation_timeout: Duration::from_secs(30),
            keepalive_interval: Duration::from_secs(30),
            reconnect_timeout: None,
            discovery_interval: Duration::from_secs(60),
            prefer_service_url: false,
            dialer: None,
            gateway: None,
        }
    }

    /// Starts a producer for a topic, which may have partitions.
    pub fn producer(&self, topic: impl Into<String>) -> ProducerBuilder {
        ProducerBuilder::new(self.clone(), topic.into())
    }

    /// Starts a consumer of a subscription, which is created if it does not exist.
    pub fn consumer(&self, subscription: impl Into<String>) -> ConsumerBuilder {
        ConsumerBuilder::new(self.clone(), subscription.into())
    }

    /// Starts a reader of a topic, which may have partitions.
    pub fn reader(&self, topic: impl Into<String>) -> ReaderBuilder {
        ReaderBuilder::new(self.clone(), topic.into())
    }

    /// Starts a view of the latest value of each key in a topic.
    pub fn table_view(&self, topic: impl Into<String>) -> TableViewBuilder {
        TableViewBuilder::new(self.clone(), topic.into())
    }

    /// Opens a transaction, which the broker aborts unless it ends within `timeout`, from 1 ms to 365
    /// days. If the call is dropped, an empty transaction may stay open for that long.
    pub async fn transaction(&self, timeout: Duration) -> Result<Transaction> {
        Transaction::open(self.clone(), timeout).await
    }

    /// A transaction that any client of the same role has opened, in order to continue or end it. A
    /// commit cannot wait for what was done through the other handle: [flush](Transaction::flush)
    /// that first. The id is checked when it is used.
    pub fn resume_transaction(&self, id: TransactionId) -> Transaction {
        Transaction::new(self.clone(), self.driver().cluster(), id, None)
    }

    /// The number of partitions of a topic; 0 if it is not partitioned.
    pub async fn partitions(&self, topic: &str) -> Result<u32> {
        self.partition_count(&parse_topic(topic)?).await
    }

    /// The latest schema of a topic, if it has one.
    pub async fn topic_schema(&self, topic: &str) -> Result<Option<crate::schema::SchemaInfo>> {
        match self.schema(parse_topic(topic)?.base(), None).await {
            Ok(schema) => Ok(Some(crate::schema::SchemaInfo::from_wire(schema))),
            Err(error) if error.kind() == crate::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Moves all producers, consumers and readers to another cluster, as a [`Failover`] does, and makes
    /// that the primary one. If it does not accept a connection, or its topics lack partitions that the client uses,
    /// this fails and nothing changes.
    pub async fn switch_cluster(&self, cluster: impl Into<Cluster>) -> Result<()> {
        self.0
            .selector
            .switch_primary(self.driver(), cluster.into())
            .await
    }

    /// The URL of the cluster in use. Topics that have migrated may be in others.
    pub fn service_url(&self) -> String {
        self.0.selector.service_url()
    }

    /// The statistics of its connections.
    pub fn stats(&self) -> ClientStats {
        self.driver().stats()
    }

    /// Closes all producers and consumers as their own `close` does, aborts the open
    /// [transactions](Transaction), waits for all that are ending, and closes the connections. Call it
    /// before the runtime ends, or queued messages and acknowledgements are not sent.
    ///
    /// Without a broker it gives up after about the operation timeout, or a longer send timeout. It
    /// logs what has failed, and the first later `close` of that producer or consumer returns it.
    pub async fn close(&self) {
        let client = self.clone();
        let closing = self.0.runtime.spawn(async move {
            client.0.transactions.abort_open(&client);
            client.0.is_closing.send_replace(true);
            client.0.is_closing.closed().await;
            let driver = client.driver();
            driver.run(|state| state.stop(Error::closed("client")));
            driver.stopped().await;
        });
        // The task fails only if its runtime has ended, and the connections with it.
        let _ = closing.await;
    }

    pub(crate) fn driver(&self) -> &DriverHandle {
        &self.0.driver
    }

    /// Has the checks of a failover look this topic up.
    pub(crate) fn note_topic(&self, topic: &TopicName) {
        self.0.selector.note_topic(topic);
    }

    pub(crate) fn coordinators(&self) -> &Coordinators {
        &self.0.coordinators
    }

    pub(crate) fn transactions(&self) -> &Transactions {
        &self.0.transactions
    }

    pub(crate) fn closing(&self) -> &Closing {
        &self.0.closing
    }

    pub(crate) fn has_spans(&self) -> bool {
        self.0.has_spans
    }

    pub(crate) fn last_retried(&self) -> &Mutex<Option<(Instant, String)>> {
        &self.0.last_retried
    }

    pub(crate) fn operation_timeout(&self) -> Duration {
        self.0.operation_timeout
    }

    /// A producer or consumer id.
    pub(crate) fn next_id(&self) -> u64 {
        self.0.last_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.runtime.spawn(task);
    }

    pub(crate) fn close_signal(&self) -> CloseSignal {
        CloseSignal(self.0.is_closing.subscribe())
    }

    pub(crate) fn discovery_timer(&self) -> DiscoveryTimer {
        DiscoveryTimer {
            interval: self.0.discovery_interval,
            reconnects: self.0.driver.reconnects(),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl ClientBuilder {
    /// The credentials to present. Default: none.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.cluster = self.cluster.credentials(credentials);
        self
    }

    /// The options of `pulsar+ssl://` and `https://` URLs. With a plain URL they are an error.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: crate::Tls) -> Self {
        self.cluster = self.cluster.tls(tls);
        self
    }

    /// Other clusters to use while this one is down. Default: none.
    pub fn failover(mut self, failover: Failover) -> Self {
        self.failover = Some(failover);
        self
    }

    /// Has lookups return the addresses of this one of the brokers' `advertisedListeners`. By default the
    /// broker chooses.
    pub fn listener_name(mut self, name: impl Into<String>) -> Self {
        self.listener_name = Some(name.into());
        self
    }

    /// Whether each message has a `tracing` span at the level INFO: `send` until its receipt, and
    /// [`process`](crate::Message::span) until it is dropped. Their attributes are those of the Java
    /// client's. Default: false.
    ///
    /// With the feature `opentelemetry` and a `tracing-opentelemetry` 0.34 layer, the context of `send`
    /// travels in the message's properties and becomes the parent of `process`. The format is that of
    /// OpenTelemetry's global propagator, or else W3C Trace Context.
    pub fn tracing(mut self, has_spans: bool) -> Self {
        self.has_spans = has_spans;
        self
    }

    /// How long to wait for a connection or a response, and how long to retry a request, or the
    /// creation of a producer or consumer, that the broker cannot serve yet. Default: 30 s.
    pub fn operation_timeout(mut self, timeout: Duration) -> Self {
        self.operation_timeout = timeout;
        self
    }

    /// The time between pings. A connection is replaced when the broker sends nothing for this long
    /// after a ping or the start of the handshake. Default: 30 s.
    pub fn keepalive_interval(mut self, interval: Duration) -> Self {
        self.keepalive_interval = interval;
        self
    }

    /// Makes the client fail, with all its producers and consumers, once it has had no connection
    /// for this long. By default it reconnects for ever.
    pub fn reconnect_timeout(mut self, timeout: Duration) -> Self {
        self.reconnect_timeout = Some(timeout);
        self
    }

    /// How often to look for added partitions and for topics that match a pattern. The client also
    /// looks after each reconnect, and a broker at a `pulsar://` or `pulsar+ssl://` URL reports the
    /// persistent topics for a pattern at once. Default: 60 s.
    pub fn discovery_interval(mut self, interval: Duration) -> Self {
        self.discovery_interval = interval;
        self
    }

    /// Whether to try each topic at the service URL before the address that its broker advertises.
    /// This reaches a single broker behind a forwarded port. With an HTTP URL it is an error.
    /// Default: false.
    pub fn prefer_service_url(mut self, prefer: bool) -> Self {
        self.prefer_service_url = prefer;
        self
    }

    /// Connects. Each host of the URL is tried once, for at most the operation timeout; if none
    /// accepts, the [failover](Self::failover) clusters are, and then the first one's error is returned.
    /// With a failover, a primary cluster that answers no lookup is used only if no other answers one.
    ///
    /// # Panics
    /// If it is not called on a tokio runtime with I/O and time enabled.
    pub async fn connect(self) -> Result<Client> {
        let times = [
            self.operation_timeout,
            self.keepalive_interval,
            self.discovery_interval,
        ];
        if times.contains(&Duration::ZERO) {
            let text =
                "operation_timeout, keepalive_interval and discovery_interval must be above zero";
            return Err(Error::invalid(text));
        }
        let primary = self.cluster.endpoint(self.gateway.is_some())?;
        let is_tls = primary.url.is_tls;
        let settings = driver::Settings {
            protocol: ClientSettings {
                client_version: concat!("Hulse-client-v", env!("CARGO_PKG_VERSION")).to_owned(),
                operation_timeout: self.operation_timeout,
                keepalive_interval: self.keepalive_interval,
                open_retry_timeout: Some(self.operation_timeout),
                // Clients that lose a broker together do not return together.
                backoff_initial: Duration::from_millis(100 + random() % 50),
                backoff_max: BACKOFF_MAX,
                // Producers limit their pending bytes.
                pending_sends_max: usize::MAX,
                use_tls: is_tls,
                listener_name: self.listener_name.clone(),
                original: self.gateway.as_ref().and_then(|it| it.0.clone()),
                ..ClientSettings::default()
            },
            dialer: self.dialer,
            is_gateway: self.gateway.is_some(),
            reconnect_timeout: self.reconnect_timeout,
            prefer_service_url: self.prefer_service_url,
        };
        let selector = Selector::new(settings, self.cluster, primary, self.failover)?;
        let driver = selector.connect().await?;
        Ok(Client(Arc::new(Shared {
            driver,
            runtime: Handle::current(),
            operation_timeout: self.operation_timeout,
            discovery_interval: self.discovery_interval,
            last_id: AtomicU64::new(0),
            last_retried: Mutex::default(),
            coordinators: Coordinators::new(is_tls, self.prefer_service_url, self.listener_name),
            transactions: Transactions::default(),
            selector,
            closing: Closing::default(),
            has_spans: self.has_spans,
            is_closing: watch::Sender::new(false),
        })))
    }
}

/// Tells the task of a producer or consumer to close. `Client::close` waits until it is dropped.
pub(crate) struct CloseSignal(watch::Receiver<bool>);

impl CloseSignal {
    pub async fn wait(&mut self) {
        // The sender lives as long as the client that the task holds.
        let _ = self.0.wait_for(|is_closing| *is_closing).await;
    }
}

/// Tells when to look for new partitions and topics.
pub(crate) struct DiscoveryTimer {
    interval: Duration,
    reconnects: watch::Receiver<()>,
}

impl DiscoveryTimer {
    pub async fn tick(&mut self) {
        tokio::select! {
            () = tokio::time::sleep(self.interval) => {}
            Ok(()) = self.reconnects.changed() => {}
        }
    }
}

pub(crate) fn parse_topic(topic: &str) -> Result<TopicName> {
    TopicName::parse(topic).map_err(Error::invalid)
}
