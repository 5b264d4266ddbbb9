//! The NATS side of `cargo xtask bench machines`: publishes to twelve streams with three replicas, and
//! answers `progress` as `MachineLoad.java` does.

use anyhow::{Result, ensure};
use async_nats::ConnectOptions;
use async_nats::jetstream::{self, Context, stream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

const STREAMS_PER_SERVER: usize = 4;
const SEND_INTERVAL: Duration = Duration::from_millis(100);
const WAIT: Duration = Duration::from_secs(400);

#[derive(Default)]
struct Counters {
    confirmed: AtomicU64,
    longest_wait_ms: AtomicU64,
}

/// The arguments are `HOST,... CA_FILE PASSWORD short|default`.
pub fn serve(runtime: &Runtime, arguments: &[String]) -> Result<()> {
    let streams = runtime.block_on(start(arguments))?;
    for _ in std::io::stdin().lines() {
        match runtime.block_on(async { timeout(WAIT, progress(&streams)).await }) {
            Ok(longest_wait_ms) => println!("ok {longest_wait_ms}"),
            Err(error) => println!("FAILED {error}"),
        }
    }
    Ok(())
}

/// Each server gets a connection and leads a third of the streams, as each broker does.
async fn start(arguments: &[String]) -> Result<Vec<Arc<Counters>>> {
    let [hosts, ca_file, password, timeouts] = arguments else {
        anyhow::bail!("expected four arguments");
    };
    let mut hosts = Vec::from_iter(hosts.split(','));
    let (is_short, mut streams) = (timeouts == "short", Vec::new());
    for _ in 0..hosts.len() {
        hosts.rotate_left(1);
        let urls = Vec::from_iter(hosts.iter().map(|host| format!("tls://{host}:4222")));
        let mut options = ConnectOptions::with_user_and_password("shop".into(), password.clone())
            .add_root_certificates(ca_file.into())
            .retain_servers_order()
            .ignore_discovered_servers()
            .retry_on_initial_connect();
        if is_short {
            options = options
                .ping_interval(Duration::from_secs(1))
                .connection_timeout(Duration::from_secs(1))
                .reconnect_delay_callback(|_| Duration::from_millis(100));
        }
        let mut context = jetstream::new(options.connect(&urls[..]).await?);
        if is_short {
            context.set_timeout(Duration::from_secs(1));
        }
        for _ in 0..STREAMS_PER_SERVER {
            let name = format!("stream-{}", streams.len());
            timeout(WAIT, create(&context, &name, hosts[0])).await??;
            let counters = Arc::<Counters>::default();
            tokio::spawn(publish(context.clone(), name, Arc::clone(&counters)));
            streams.push(counters);
        }
    }
    Ok(streams)
}

/// Creates a stream unless it exists, and repeats its election until `leader` wins.
async fn create(context: &Context, name: &str, leader: &str) -> Result<()> {
    let configuration = stream::Config {
        name: name.to_owned(),
        num_replicas: 3,
        ..stream::Config::default()
    };
    loop {
        let stream = context.get_or_create_stream(configuration.clone()).await;
        if let Ok(stream) = stream
            && let Some(cluster) = &stream.cached_info().cluster
            && let Some(current) = &cluster.leader
        {
            let followers = cluster.replicas.len();
            ensure!(followers == 2, "{name} has {followers} followers");
            if current == leader {
                return Ok(());
            }
            let step_down = format!("$JS.API.STREAM.LEADER.STEPDOWN.{name}");
            context.client().request(step_down, "".into()).await.ok();
        }
        sleep(SEND_INTERVAL).await;
    }
}

/// Unlike a Pulsar client, this library leaves resending to the application.
async fn publish(context: Context, subject: String, counters: Arc<Counters>) {
    let send = async || -> Result<()> {
        context.publish(subject.clone(), "1".into()).await?.await?;
        Ok(())
    };
    loop {
        let started = Instant::now();
        while send().await.is_err() {
            sleep(SEND_INTERVAL).await;
        }
        let waited = started.elapsed().as_millis() as u64;
        counters.longest_wait_ms.fetch_max(waited, Ordering::SeqCst);
        counters.confirmed.fetch_add(1, Ordering::SeqCst);
        sleep(SEND_INTERVAL).await;
    }
}

async fn progress(streams: &[Arc<Counters>]) -> u64 {
    let confirmed = |counters: &Arc<Counters>| counters.confirmed.load(Ordering::SeqCst);
    let (before, mut longest) = (Vec::from_iter(streams.iter().map(confirmed)), 0);
    for (counters, before) in streams.iter().zip(before) {
        // The next receipt may be that of an earlier send.
        while confirmed(counters) < before + 2 {
            sleep(SEND_INTERVAL).await;
        }
        longest = longest.max(counters.longest_wait_ms.swap(0, Ordering::SeqCst));
    }
    longest
}
