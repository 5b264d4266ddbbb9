//! Stress scenarios: publish overload, thousands of clients reconnecting at once, and bursts of
//! topic creation and deletion. Each measures the latency of an unrelated client and the time to
//! recover.

mod topics;

use super::BenchError;
use super::broker::Broker;
use super::clients::ProducerConfig;
use super::latency_probe::{LatencyProbe, Samples, await_event};
use super::load_producer::LoadProducer;
use super::report::Report;
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{ClientEvent, ClientRequest, CreateProducer, Subscribe};
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const MIB: f64 = 1024.0 * 1024.0;

const PRODUCERS: u32 = 4;

/// Messages of 1 KiB per batch.
const BATCH: usize = 127;

/// In-flight entries per producer that give the highest rate.
const WINDOW: usize = 8;

/// In-flight entries per producer during overload (125 MB).
const OVERLOAD_WINDOW: usize = 1000;

/// The overload runs this many times as long as other workloads.
const OVERLOAD_DURATION_FACTOR: u32 = 20;

const CLIENTS: usize = 5000;

/// How often all clients disconnect and reconnect.
const RECONNECTS: usize = 3;

/// The run fails if the probe's latency takes longer than this to return to its baseline.
const RECOVERY_SECONDS_MAX: f64 = 5.0;

/// Limit on the broker's peak memory in MiB. 100,000 topics use most of it.
const MEMORY_MAX: f64 = 320.0;

/// Limit on memory growth under constant stress, in MiB. Allocator noise is smaller.
const GROWTH_MAX: f64 = 32.0;

/// Idle time after each scenario; half of it precedes the scenario.
const QUIET_PERIOD: Duration = Duration::from_secs(8);

/// A receipt that takes longer than this counts as lost.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(60);

/// A stress scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// Producers send more than the broker can store.
    Overload,
    /// Thousands of clients reconnect at once.
    Clients,
    /// Many topics are created and deleted.
    Topics,
}

impl Scenario {
    /// The scenarios for an `--only` name; `storm` selects all.
    pub fn from_name(name: &str) -> Vec<Scenario> {
        match name {
            "storm" => vec![Scenario::Overload, Scenario::Clients, Scenario::Topics],
            "storm-overload" => vec![Scenario::Overload],
            "storm-clients" => vec![Scenario::Clients],
            "storm-topics" => vec![Scenario::Topics],
            _ => Vec::new(),
        }
    }
}

/// Runs the scenarios against one broker.
pub async fn run(
    broker: &Broker,
    scenarios: &[Scenario],
    duration: Duration,
    report: &mut Report,
) -> Result<(), BenchError> {
    if let Err(error) = hulse_os_io::limits::raise_open_files() {
        tracing::warn!("cannot raise the open file limit: {error}");
    }
    for scenario in scenarios {
        match scenario {
            Scenario::Overload => overload(broker, duration, report).await?,
            Scenario::Clients => reconnect_storm(broker, report).await?,
            Scenario::Topics => topics::topics(broker, report).await?,
        }
    }
    Ok(())
}

/// Runs `workload` alongside a latency probe and reports latency, recovery time and memory.
async fn run_with_probe(
    broker: &Broker,
    name: &str,
    report: &mut Report,
    workload: impl Future<Output = Result<(), BenchError>>,
) -> Result<(), BenchError> {
    let probe = LatencyProbe::start(&broker.url).await?;
    sleep(QUIET_PERIOD / 2).await;
    let begin = Instant::now();
    // A broker crash shows up as closed connections.
    let died = |error: BenchError| BenchError::LimitExceeded(format!("{name}: {error}"));
    workload.await.map_err(died)?;
    let end = Instant::now();
    sleep(QUIET_PERIOD).await;
    let samples = timeout(RECEIPT_TIMEOUT, probe.stop()).await;
    let stuck = |_| {
        BenchError::LimitExceeded(format!(
            "{name}: the latency probe timed out waiting for receipts"
        ))
    };
    let samples: Samples = samples.map_err(stuck)?.map_err(died)?;
    report.add(&format!("{name}: took"), (end - begin).as_secs_f64(), "s");
    report.add_latency(
        &format!("{name}: somebody else's receipts"),
        &mut samples.between(begin, end),
    );
    let recovery = samples.recovery_time(begin, end);
    report.add_with_limit(
        &format!("{name}: calm again after"),
        recovery.as_secs_f64(),
        "s",
        RECOVERY_SECONDS_MAX,
    );
    let usage = broker.usage();
    report.add_with_limit(
        &format!("{name}: memory at its peak"),
        usage.peak as f64 / MIB,
        "MiB",
        MEMORY_MAX,
    );
    report.add(
        &format!("{name}: memory after it"),
        usage.resident as f64 / MIB,
        "MiB",
    );
    Ok(())
}

async fn overload(
    broker: &Broker,
    duration: Duration,
    report: &mut Report,
) -> Result<(), BenchError> {
    report.heading("publish overload, 4 producers");
    let highest = publish(broker, WINDOW, duration).await? as f64 / duration.as_secs_f64();
    report.add("overload: usual rate", highest, "messages/s");
    let run_time = duration * OVERLOAD_DURATION_FACTOR;
    let (mut stored, mut growth) = (0, 0.0);
    let workload = async {
        let (sent, grown) = tokio::join!(
            publish(broker, OVERLOAD_WINDOW, run_time),
            memory_growth(broker, run_time)
        );
        (stored, growth) = (sent?, grown);
        Ok(())
    };
    run_with_probe(broker, "overload", report, workload).await?;
    let rate = stored as f64 / run_time.as_secs_f64();
    report.add("overload: stored meanwhile", rate, "messages/s");
    report.add_with_limit("overload: memory grew by", growth, "MiB", GROWTH_MAX);
    Ok(())
}

/// Growth of mean resident memory from the second fifth of the run to the last, in MiB. The first
/// fifth is excluded because queues are still filling.
async fn memory_growth(broker: &Broker, run_time: Duration) -> f64 {
    const SAMPLES: u32 = 20;
    let mut fifths = [0.0; 5];
    for mean in &mut fifths {
        for _ in 0..SAMPLES {
            *mean += broker.usage().resident as f64 / MIB / f64::from(SAMPLES);
            sleep(run_time / 5 / SAMPLES).await;
        }
    }
    (fifths[4] - fifths[1]).max(0.0)
}

/// Publishes as fast as the broker accepts, like clients that offer twice its capacity. Returns the
/// number of messages stored.
async fn publish(broker: &Broker, window: usize, run_time: Duration) -> Result<u64, BenchError> {
    let mut all = JoinSet::new();
    let until = Instant::now() + run_time;
    for number in 0..PRODUCERS {
        let config = ProducerConfig {
            url: broker.url.clone(),
            topic: format!("persistent://public/default/overload-{number}"),
            size: 1024,
            batch: BATCH,
            window,
        };
        all.spawn(LoadProducer::open(&config).await?.send_unthrottled(until));
    }
    sum(all).await
}

async fn sum(mut all: JoinSet<Result<u64, BenchError>>) -> Result<u64, BenchError> {
    let mut sum = 0;
    while let Some(done) = all.join_next().await {
        sum += done.map_err(|error| BenchError::Rejected(error.to_string()))??;
    }
    Ok(sum)
}

async fn reconnect_storm(broker: &Broker, report: &mut Report) -> Result<(), BenchError> {
    report.heading(
        "5 000 clients, each with a producer and a consumer, reconnect at once, three times",
    );
    let mut clients = connect_all(broker).await?;
    let mut resident = [0; RECONNECTS];
    let workload = async {
        for resident in &mut resident {
            clients.clear();
            clients = connect_all(broker).await?;
            *resident = broker.usage().resident;
        }
        Ok(())
    };
    run_with_probe(broker, "reconnect storm", report, workload).await?;
    let growth = resident[RECONNECTS - 1].saturating_sub(resident[0]) as f64 / MIB;
    report.add_with_limit("reconnect storm: memory grew by", growth, "MiB", GROWTH_MAX);
    Ok(())
}

/// Connects all clients concurrently.
async fn connect_all(broker: &Broker) -> Result<Vec<Connection>, BenchError> {
    let mut connecting = JoinSet::new();
    for number in 0..CLIENTS {
        let url = broker.url.clone();
        connecting.spawn(async move {
            let mut connection = crate::connect::open(&url).await?;
            let topic = format!("persistent://public/default/storm-{}", number % 100);
            connection.request(ClientRequest::Subscribe(Subscribe {
                consumer_id: 1,
                topic: topic.clone(),
                subscription: "storm".to_owned(),
                subscription_type: SubType::Shared,
                queue_size: 10,
                ..Subscribe::default()
            }));
            await_event(&mut connection, |event| {
                matches!(event, ClientEvent::Subscribed { .. })
            })
            .await?;
            connection.request(ClientRequest::CreateProducer(CreateProducer {
                producer_id: 1,
                topic,
                ..Default::default()
            }));
            await_event(&mut connection, |event| {
                matches!(event, ClientEvent::ProducerCreated { .. })
            })
            .await?;
            Ok::<Connection, BenchError>(connection)
        });
    }
    let mut links = Vec::with_capacity(CLIENTS);
    while let Some(connection) = connecting.join_next().await {
        links.push(connection.map_err(|error| BenchError::Rejected(error.to_string()))??);
    }
    Ok(links)
}
