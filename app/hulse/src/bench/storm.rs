//! Too much of everything: all that clients can send, and a thousand entries of each under way, thousands of clients that come back at once, very
//! many topics made in a burst and deleted again. Measured is how somebody else feels meanwhile, and how soon it is over.

mod topics;

use super::BenchError;
use super::broker::Broker;
use super::load::Sending;
use super::pulse::{Felt, Pulse, await_event};
use super::report::Report;
use super::volley::Volley;
use crate::link::Link;
use hulse_client_core::{ClientAsk, ClientEvent, CreateProducer, Subscribe};
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const MIB: f64 = 1024.0 * 1024.0;

const PRODUCERS: u32 = 4;

/// Messages of a batch, each of 1 KiB.
const BATCH: usize = 127;

/// Entries without receipt, of each producer, that make the highest rate.
const WINDOW: usize = 8;

/// Entries without receipt that are too many: 125 MB of each producer, on their way or in front of the broker.
const TOO_MANY: usize = 1000;

/// Too much lasts so many times as long as other loads.
const OVERLOADS: u32 = 20;

const CLIENTS: usize = 5000;

/// How often all of them go and come back.
const RETURNS: usize = 3;

/// So long after each trouble somebody else's receipts are as quick as before, or the run fails, seconds.
const CALM_AGAIN_MAX: f64 = 5.0;

/// What the broker takes of memory at most, whatever happens to it, MiB: 100 000 topics take most of that.
const MEMORY_MAX: f64 = 320.0;

/// By how much its memory may grow while the same trouble goes on, MiB: what the allocator keeps varies by less.
const GROWTH_MAX: f64 = 32.0;

/// Before and after each trouble.
const CALM: Duration = Duration::from_secs(8);

/// Who has no receipt by then will never have one.
const STUCK: Duration = Duration::from_secs(60);

/// One kind of too much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storm {
    /// More messages than go.
    Overload,
    /// Thousands of clients at once.
    Clients,
    /// Very many topics.
    Topics,
}

impl Storm {
    /// What `--only` means by this name: `storm` is all of them.
    pub fn named(name: &str) -> Vec<Storm> {
        match name {
            "storm" => vec![Storm::Overload, Storm::Clients, Storm::Topics],
            "storm-overload" => vec![Storm::Overload],
            "storm-clients" => vec![Storm::Clients],
            "storm-topics" => vec![Storm::Topics],
            _ => Vec::new(),
        }
    }
}

/// Some of them, on one broker.
pub async fn run(
    broker: &Broker,
    storms: &[Storm],
    each: Duration,
    report: &mut Report,
) -> Result<(), BenchError> {
    if let Err(error) = hulse_os_io::limits::raise_open_files() {
        tracing::warn!("the limit of open files stays as it is: {error}");
    }
    for storm in storms {
        match storm {
            Storm::Overload => overload(broker, each, report).await?,
            Storm::Clients => returns(broker, report).await?,
            Storm::Topics => topics::topics(broker, report).await?,
        }
    }
    Ok(())
}

/// Lets trouble happen beside somebody who only sends now and then.
async fn beside(
    broker: &Broker,
    name: &str,
    report: &mut Report,
    trouble: impl Future<Output = Result<(), BenchError>>,
) -> Result<(), BenchError> {
    let pulse = Pulse::start(&broker.url).await?;
    sleep(CALM / 2).await;
    let begin = Instant::now();
    // A broker that died closes connections.
    let died = |error: BenchError| BenchError::Missed(format!("{name}: {error}"));
    trouble.await.map_err(died)?;
    let end = Instant::now();
    sleep(CALM).await;
    let felt = timeout(STUCK, pulse.stop()).await;
    let stuck = |_| BenchError::Missed(format!("{name}: somebody else waits for receipts still"));
    let felt: Felt = felt.map_err(stuck)?.map_err(died)?;
    report.add(&format!("{name}: took"), (end - begin).as_secs_f64(), "s");
    report.add_latency(
        &format!("{name}: somebody else's receipts"),
        &mut felt.between(begin, end),
    );
    let calm = felt.calm_after(begin, end);
    report.add_at_most(
        &format!("{name}: calm again after"),
        calm.as_secs_f64(),
        "s",
        CALM_AGAIN_MAX,
    );
    let usage = broker.usage();
    report.add_at_most(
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

async fn overload(broker: &Broker, each: Duration, report: &mut Report) -> Result<(), BenchError> {
    report.heading("more than the broker can take, 4 producers");
    let highest = publishing(broker, WINDOW, each).await? as f64 / each.as_secs_f64();
    report.add("overload: usual rate", highest, "messages/s");
    let lasts = each * OVERLOADS;
    let (mut stored, mut growth) = (0, 0.0);
    let trouble = async {
        let (sent, grown) = tokio::join!(
            publishing(broker, TOO_MANY, lasts),
            growth_during(broker, lasts)
        );
        (stored, growth) = (sent?, grown);
        Ok(())
    };
    beside(broker, "overload", report, trouble).await?;
    let rate = stored as f64 / lasts.as_secs_f64();
    report.add("overload: stored meanwhile", rate, "messages/s");
    report.add_at_most("overload: memory grew by", growth, "MiB", GROWTH_MAX);
    Ok(())
}

/// How much more memory the broker has on average in the last fifth of this time than in the second, MiB. In the first its
/// queues fill.
async fn growth_during(broker: &Broker, lasts: Duration) -> f64 {
    const LOOKS: u32 = 20;
    let mut fifths = [0.0; 5];
    for mean in &mut fifths {
        for _ in 0..LOOKS {
            *mean += broker.usage().resident as f64 / MIB / f64::from(LOOKS);
            sleep(lasts / 5 / LOOKS).await;
        }
    }
    (fifths[4] - fifths[1]).max(0.0)
}

/// Producers that cost next to nothing send as much as the broker takes, as clients do that fall ever further behind twice its
/// rate; how many messages it stored.
async fn publishing(broker: &Broker, window: usize, lasts: Duration) -> Result<u64, BenchError> {
    let mut all = JoinSet::new();
    let until = Instant::now() + lasts;
    for number in 0..PRODUCERS {
        let sending = Sending {
            url: broker.url.clone(),
            topic: format!("persistent://public/default/overload-{number}"),
            size: 1024,
            batch: BATCH,
            window,
        };
        all.spawn(Volley::open(&sending).await?.fire(until));
    }
    sum(all).await
}

async fn sum(mut all: JoinSet<Result<u64, BenchError>>) -> Result<u64, BenchError> {
    let mut sum = 0;
    while let Some(done) = all.join_next().await {
        sum += done.map_err(|error| BenchError::Refused(error.to_string()))??;
    }
    Ok(sum)
}

async fn returns(broker: &Broker, report: &mut Report) -> Result<(), BenchError> {
    report
        .heading("5 000 clients, each with a producer and a consumer, that go and come back at once, three times");
    let mut clients = come(broker).await?;
    let mut resident = [0; RETURNS];
    let trouble = async {
        for resident in &mut resident {
            clients.clear();
            clients = come(broker).await?;
            *resident = broker.usage().resident;
        }
        Ok(())
    };
    beside(broker, "reconnect storm", report, trouble).await?;
    let growth = resident[RETURNS - 1].saturating_sub(resident[0]) as f64 / MIB;
    report.add_at_most("reconnect storm: memory grew by", growth, "MiB", GROWTH_MAX);
    Ok(())
}

/// All clients at once.
async fn come(broker: &Broker) -> Result<Vec<Link>, BenchError> {
    let mut coming = JoinSet::new();
    for number in 0..CLIENTS {
        let url = broker.url.clone();
        coming.spawn(async move {
            let mut link = Link::open(&url).await?;
            let topic = format!("persistent://public/default/storm-{}", number % 100);
            link.ask(ClientAsk::Subscribe(Subscribe {
                consumer_id: 1,
                topic: topic.clone(),
                subscription: "storm".to_owned(),
                subscription_type: SubType::Shared,
                queue_size: 10,
                ..Subscribe::default()
            }));
            await_event(&mut link, |event| {
                matches!(event, ClientEvent::Subscribed { .. })
            })
            .await?;
            link.ask(ClientAsk::CreateProducer(CreateProducer {
                producer_id: 1,
                topic,
                name: None,
            }));
            await_event(&mut link, |event| {
                matches!(event, ClientEvent::ProducerCreated { .. })
            })
            .await?;
            Ok::<Link, BenchError>(link)
        });
    }
    let mut links = Vec::with_capacity(CLIENTS);
    while let Some(link) = coming.join_next().await {
        links.push(link.map_err(|error| BenchError::Refused(error.to_string()))??);
    }
    Ok(links)
}
