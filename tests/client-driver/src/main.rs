//! Runs `hulse-client` as a separate process: `hulse-client-driver SERVICE_URL`.
//!
//! It reads one command per line and answers `ok RESULT` or `FAILED REASON`. The programs for the
//! other clients (`guests/java-peer`, `guests/go/load`, `guests/rust/examples/load.rs`) take the
//! same commands.
//!
//! `hulse-client-driver echo` is the echo program for `hulse lens check-client`.
//! `hulse-client-driver transfers SERVICE_URL` is the transactional load of the cluster's fault test.
//! `hulse-client-driver jetstream-machines …` is the NATS load of `cargo xtask bench machines`.

mod echo;
mod exchange;
mod jetstream;
mod load;
mod transfers;

use anyhow::{Context, Result, bail};
use hulse_client::Client;
use std::time::Duration;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);

fn main() -> Result<()> {
    let url = std::env::args().nth(1).context("no service URL")?;
    let runtime = tokio::runtime::Runtime::new()?;
    if url == "echo" {
        for url in std::io::stdin().lines() {
            runtime.block_on(echo::session(&url?))?;
            println!("done");
        }
        return Ok(());
    }
    if url == "transfers" {
        return transfers::serve(
            &runtime,
            &std::env::args().nth(2).context("no service URL")?,
        );
    }
    if url == "jetstream-machines" {
        let arguments = Vec::from_iter(std::env::args().skip(2));
        return jetstream::machine_load::serve(&runtime, &arguments);
    }
    let client = runtime.block_on(Client::connect(&url))?;
    for line in std::io::stdin().lines() {
        let (line, client) = (line?, client.clone());
        let command =
            async move { tokio::time::timeout(COMMAND_TIMEOUT, run(client, line)).await? };
        match runtime.block_on(runtime.spawn(command))? {
            Ok(result) => println!("ok {result}"),
            Err(error) => println!("FAILED {}", format!("{error:#}").replace('\n', " ")),
        }
    }
    Ok(())
}

async fn run(client: Client, line: String) -> Result<String> {
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["produce", topic, millis, size, batching] => {
            let time = Duration::from_millis(millis.parse()?);
            load::produce(&client, topic, time, size.parse()?, batching == "batched").await
        }
        ["jetstream", url, millis, size] => {
            jetstream::produce(url, Duration::from_millis(millis.parse()?), size.parse()?).await
        }
        ["consume", topic, count] => load::consume(&client, topic, count.parse()?).await,
        ["fill", topic, first, count, size] => {
            load::fill(
                &client,
                topic,
                first.parse()?,
                count.parse()?,
                size.parse()?,
            )
            .await
        }
        [
            "storm",
            subscription,
            topics,
            count,
            ballast,
            slow_millis,
            ref interval @ ..,
        ] => {
            let interval = interval.first().map(|millis| millis.parse()).transpose()?;
            let storm = load::Storm {
                subscription,
                topics,
                count: count.parse()?,
                ballast: ballast.parse()?,
                slow_start: Duration::from_millis(slow_millis.parse()?),
                staging_interval: interval.map(Duration::from_millis),
            };
            storm.run(&client).await
        }
        ["cache", topic, bytes, ref file @ ..] => {
            load::stage_beside_cache(&client, topic, bytes.parse()?, &file.join(" ")).await
        }
        ["send", topic, count, size, ref options @ ..] => {
            exchange::send(&client, topic, count.parse()?, size.parse()?, options).await
        }
        ["read", topic, count, ref options @ ..] => {
            exchange::read(&client, topic, count.parse()?, options).await
        }
        ["reject", topic, subscription, how] => {
            exchange::reject(&client, topic, subscription, how == "retry").await
        }
        _ => bail!("unknown command"),
    }
}
