//! `cargo xtask bench offload`: the broker's memory while it offloads ledgers of two sizes, and the
//! rate of reading an offloaded backlog beside a plain download of the same objects.

use super::monitor::memory_mib;
use super::runner;
use crate::support::broker::Broker;
use crate::support::offload::{self, Messages, Topic};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::Minio;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use xtask::prepare::minio_binary;
use xtask::workspace::Workspace;

const MESSAGE_BYTES: usize = 10_000;

/// Options of `cargo xtask bench offload`.
#[derive(clap::Args)]
pub struct Options {
    /// The size of the large ledger; the small one has a quarter. A standalone broker starts a new
    /// ledger at 256 MiB.
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u16).range(4..=260))]
    megabytes: u16,
    /// How often the large ledger is read and downloaded.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

/// Prints the figures.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let hulse = workspace.hulse()?;
    let (minio, data) = (
        Minio::start(&minio_binary()?)?,
        workspace.scratch("offload-bench")?,
    );
    let settings = offload::settings(minio.server.address());
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    // Each figure gets a new process, with empty caches and its own peak memory.
    let start = |name: &str| {
        let broker = Broker::start_with(&hulse, &data, &settings)?;
        let topic = Topic::new(&hulse, &broker.url, &broker.http, name);
        anyhow::Ok((broker, topic))
    };
    let large = usize::from(options.megabytes);
    let name = "public/default/offloaded";
    runner::once(|round| {
        for megabytes in [large / 4, large] {
            let (broker, topic) = start(name)?;
            if megabytes == large {
                topic.call("DELETE", "", "")?;
            }
            topic.fill(Messages {
                count: megabytes * 1_000_000 / MESSAGE_BYTES,
                bytes: MESSAGE_BYTES,
            })?;
            broker.stop()?;
            let (broker, topic) = start(name)?;
            let mut add = |what, value, unit| {
                round.add(&format!("offloading {megabytes} MB: {what}"), value, unit)
            };
            add("memory before", memory_mib(broker.pid(), "VmRSS:")?, "MiB");
            let started = Instant::now();
            topic.offload()?;
            topic.wait_for_status("SUCCESS")?;
            add("time", started.elapsed().as_secs_f64(), "s");
            add("peak memory", memory_mib(broker.pid(), "VmHWM:")?, "MiB");
            topic.wait_until_offloaded()?;
            broker.stop()?;
        }
        Ok(())
    })?;
    let key = minio.objects().into_iter().next().context("no object")?;
    runner::compare(&["Download", "Consumer"], |runner| {
        runner.alternate(1..=options.rounds.into(), |round| {
            let time = if round.side == 0 {
                let started = Instant::now();
                minio.curl(&key, &["--output", "/dev/null"])?;
                started.elapsed()
            } else {
                let (broker, _) = start(name)?;
                consume(
                    &broker,
                    name,
                    &format!("s{}", round.number),
                    large * 1_000_000,
                )?
            };
            round.add("reading", large as f64 / time.as_secs_f64(), "MB/s");
            Ok(())
        })
    })
}

/// The time to receive `bytes` of the topic. Like the download, the consumer discards what it gets,
/// so that no client library limits the rate.
fn consume(broker: &Broker, topic: &str, subscription: &str, bytes: usize) -> Result<Duration> {
    let text =
        |field: u8, text: &str| [&[field << 3 | 2, text.len() as u8], text.as_bytes()].concat();
    let mut socket = TcpStream::connect(broker.url.trim_start_matches("pulsar://"))?;
    socket.set_read_timeout(Some(Duration::from_secs(60)))?;
    let mut buffer = vec![0; 1 << 20];
    // CONNECT with protocol version 19; SUBSCRIBE from the earliest position; FLOW with 2^28 permits.
    let connect = [text(1, "xtask"), vec![4 << 3, 19]].concat();
    let names = [
        text(1, &format!("persistent://{topic}")),
        text(2, subscription),
    ]
    .concat();
    let subscribe = [names, vec![3 << 3, 0, 4 << 3, 1, 5 << 3, 1, 13 << 3, 1]].concat();
    let flow = vec![1 << 3, 1, 2 << 3, 0x80, 0x80, 0x80, 0x80, 1];
    let mut started = Instant::now();
    for (kind, fields, expected) in [(2, connect, 1), (4, subscribe, 1), (11, flow, bytes)] {
        let command = [
            vec![1 << 3, kind, kind << 3 | 2, fields.len() as u8],
            fields,
        ]
        .concat();
        let length = command.len() as u32;
        started = Instant::now();
        socket.write_all(
            &[
                &(length + 4).to_be_bytes(),
                &length.to_be_bytes(),
                &command[..],
            ]
            .concat(),
        )?;
        let mut received = 0;
        while received < expected {
            let count = socket.read(&mut buffer)?;
            ensure!(count > 0, "the broker closed the connection");
            received += count;
        }
    }
    Ok(started.elapsed())
}
