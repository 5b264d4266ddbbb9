//! `cargo xtask bench takeover`: how long clients wait while thousands of topics are taken over, and the
//! memory of the conversion.

use crate::stages::takeover::Stop;
use crate::stages::takeover::servers::Servers;
use anyhow::{Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_client::{Client, InitialPosition, SubscriptionType};
use serde_json::json;
use std::process::Stdio;
use std::time::{Duration, Instant};
use xtask::workspace::Workspace;

const CLIENTS_AT_ONCE: usize = 32;

/// Options of `cargo xtask bench takeover`.
#[derive(clap::Args)]
pub struct Options {
    /// The numbers of topics. Each has a subscription with a backlog and an ack hole.
    #[arg(long, value_delimiter = ',', default_value = "2500,10000")]
    topics: Vec<usize>,
    /// How Apache's broker is stopped. A kill leaves two open ledgers for each topic.
    #[arg(long, value_enum, default_value = "clean")]
    stop: Stop,
}

/// Measures and prints the results.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    for &topics in &options.topics {
        let servers = Servers::with_options(
            workspace,
            hulse_test_servers::Options {
                for_benchmark: true,
                ..Default::default()
            },
            2,
        )?;
        servers.run(|it| take_over(it, topics, options.stop))?;
    }
    Ok(())
}

fn take_over(servers: &mut Servers<'_>, topics: usize, stop: Stop) -> Result<()> {
    let settings = [
        "transactionCoordinatorEnabled=false",
        "metadataStoreSessionTimeoutMillis=20000",
        "managedLedgerMaxEntriesPerLedger=50000",
    ];
    servers.settings.extend(settings.map(str::to_owned));
    servers.heap_mib += topics / 5;
    servers.start_apache(["NONE"; 2])?;
    servers.call(
        "PUT",
        "namespaces/public/many",
        &json!({"bundles": {"numBundles": 16}}).to_string(),
    )?;
    use_all(servers, topics, async |client, topic| {
        let consumer = client
            .consumer("s")
            .topic(topic)
            .subscription_type(SubscriptionType::Shared)
            .initial_position(InitialPosition::Earliest)
            .subscribe()
            .await?;
        let producer = client.producer(topic).batching(None).create().await?;
        tokio::try_join!(producer.send("backlog"), producer.send("acknowledged"))?;
        consumer.receive().await?;
        consumer.ack(&consumer.receive().await?)?;
        consumer.flush().await?;
        Ok(tokio::try_join!(producer.close(), consumer.close()).map(drop)?)
    })?;
    let expected = servers.takeover("check")?["expectedSeconds"].take();

    let started = Instant::now();
    servers.stop_broker(stop)?;
    let stopped = started.elapsed();
    let (converting, peak_mib) = timed(servers, "run")?;
    servers.start_hulse()?;
    let receive = async |client: &Client, topic: &str| {
        let consumer = client
            .consumer("s")
            .topic(topic)
            .subscription_type(SubscriptionType::Shared)
            .subscribe()
            .await?;
        ensure!(
            consumer.receive().await?.payload() == "backlog",
            "{topic} has lost its backlog"
        );
        Ok(consumer.close().await?)
    };
    use_all(servers, 1, receive)?;
    let serving = started.elapsed();
    use_all(servers, topics, receive)?;
    let all = started.elapsed();
    let (finishing, _) = timed(servers, "finish")?;
    servers.stop_broker(Stop::Clean)?;
    let (returning, returning_mib) = timed(servers, "hand-back")?;
    println!("{topics} topics, {stop:?} stop:");
    println!(
        "  Apache's broker is gone after {stopped:.1?}, the first message arrives after {serving:.1?}, and one of each topic after {all:.1?}"
    );
    println!("  run: {converting:.1?} (the check expected {expected} s), peak {peak_mib:.0} MiB");
    println!("  finish: {finishing:.1?}; hand-back: {returning:.1?}, peak {returning_mib:.0} MiB");
    Ok(())
}

/// The time and the peak memory of a command.
fn timed(servers: &Servers<'_>, command: &str) -> Result<(Duration, f64)> {
    let started = Instant::now();
    let mut child = servers
        .takeover_command(command)?
        .stdout(Stdio::null())
        .spawn()?;
    let mut peak = 0.0;
    let status = loop {
        peak = super::monitor::memory_mib(child.id(), "VmHWM:").unwrap_or(peak);
        match child.try_wait()? {
            Some(status) => break status,
            None => std::thread::sleep(Duration::from_millis(20)),
        }
    };
    ensure!(status.success(), "takeover {command} failed");
    Ok((started.elapsed(), peak))
}

fn use_all(
    servers: &Servers<'_>,
    topics: usize,
    action: impl AsyncFn(&Client, &str) -> Result<()>,
) -> Result<()> {
    servers.runtime.block_on(async {
        let client = Client::builder(servers.url())
            .operation_timeout(Duration::from_secs(120))
            .connect()
            .await?;
        let one =
            async |index| action(&client, &format!("persistent://public/many/topic-{index}")).await;
        stream::iter(0..topics)
            .map(one)
            .buffer_unordered(CLIENTS_AT_ONCE)
            .try_collect::<()>()
            .await?;
        client.close().await;
        Ok(())
    })
}
