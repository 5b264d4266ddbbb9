//! `cargo xtask bench bookie`: sends the same adds to Apache's bookie and to Hulse's, alternately.
//!
//! Both sync every add before they confirm it. The load is that of a broker: protocol version 2,
//! CRC32C and several ledgers per connection. Apache's bookie has Pulsar's write path with small
//! caches (`oracle/cluster`). The first round warms up, and the medians of the others are reported.
//!
//! The ledgers have no metadata, so the adds have the recovery flag. Both bookies write them like
//! any other add, but skip the fence.

use super::monitor::{Monitor, memory_mib, process_value};
use super::runner::{self, PULSAR_AND_HULSE, Runner, WARM_UP};
use super::syncs;
use crate::support::cluster::{Store, initialize};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use hulse_bookkeeper_wire::{DigestType, Digester, EntryHeader, MasterKey, Request, Response};
use hulse_test_servers::{Metadata, MetadataKind, Server};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

const CONNECTIONS: usize = 4;
/// A multiple of the connections, so that each ledger stays on one.
const LEDGERS: usize = 16;
/// The adds that are due are sent this often.
const TICK: Duration = Duration::from_micros(500);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Options of `cargo xtask bench bookie`.
#[derive(clap::Args)]
pub struct Options {
    /// Measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Seconds of each load in a round.
    #[arg(long, default_value_t = 8)]
    seconds: usize,
    /// The loads, in entries per second.
    #[arg(long, value_delimiter = ',', default_value = "2000,30000")]
    rates: Vec<usize>,
    /// The size of an entry's payload.
    #[arg(long, default_value_t = 1024)]
    entry_bytes: usize,
}

/// Adds at a fixed rate. Add number `n` is entry `n / LEDGERS` of ledger `n % LEDGERS`.
struct Load {
    first_ledger: i64,
    rate: usize,
    count: usize,
    payload: Bytes,
}

/// Measures both and prints a table.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    ensure!(
        options.seconds > 0 && !options.rates.contains(&0),
        "--seconds and --rates must be above 0"
    );
    if let Err(reason) = Store::Zookeeper.check_programs() {
        report.skip("bench bookie", &format!("{reason:#}"));
        return Ok(());
    }
    let hulse = workspace.hulse()?;
    report.step("Apache's bookie and Hulse's under the same adds", || {
        runner::compare(PULSAR_AND_HULSE, |runner| run(&hulse, options, runner))
    });
    Ok(())
}

fn run(hulse: &Path, options: &Options, runner: &mut Runner) -> Result<()> {
    let start = hulse_test_servers::Options {
        proxied: false,
        for_benchmark: true,
        release: None,
    };
    let metadata = Metadata::start_with(MetadataKind::ZooKeeper, 1, start)?;
    initialize(hulse, &metadata)?;
    // The ledgers have no metadata, so garbage collection would delete them.
    let settings = ["zkTimeout=30000", "gcWaitTime=3000000"];
    let mut bookies = metadata.start_bookies(1, &settings)?;
    bookies.extend(metadata.start_hulse_bookies(hulse, 1, &settings)?);
    let mut payload = vec![0; options.entry_bytes];
    getrandom::fill(&mut payload)?;
    let (payload, mut first_ledger) = (Bytes::from(payload), 0);
    let mut add = |bookie: &Server, rate, count| {
        first_ledger += LEDGERS as i64;
        let load = Load {
            first_ledger,
            rate,
            count,
            payload: payload.clone(),
        };
        load.run(bookie.address())
    };
    for (name, bookie) in PULSAR_AND_HULSE.iter().zip(&bookies) {
        syncs::verify(name, &[bookie.pid()], || add(bookie, 1000, 1).map(drop))?;
    }
    for &rate in &options.rates {
        let (count, name) = (rate * options.seconds, |what| format!("{rate}/s: {what}"));
        runner.alternate(WARM_UP..=options.rounds, |round| {
            let bookie = &bookies[round.side];
            let written = || process_value(bookie.pid(), "io", "write_bytes:");
            let device_before = device_bytes()?;
            let (before, monitor) = (written()?, Monitor::start(bookie.pid()));
            let latencies = add(bookie, rate, count)?;
            let cpu = monitor.finish().micros_each(count as u64);
            round.add(&name("CPU per entry"), cpu, "µs");
            for (what, percent) in [("median add latency", 50), ("p99 add latency", 99)] {
                let latency = latencies[count * percent / 100];
                round.add(&name(what), latency.as_secs_f64() * 1e6, "µs");
            }
            // Apache's bookie writes its entry log later than its journal, and both prepare files
            // ahead, so the bytes of all rounds count.
            let bytes = (written()? - before) as f64 / count as f64;
            round.add_with(runner::mean, &name("written per entry"), bytes, "bytes");
            if let Some((after, before)) = device_bytes()?.zip(device_before) {
                let bytes = (after - before) as f64 / count as f64;
                round.add_with(
                    runner::mean,
                    &name("the same at the device"),
                    bytes,
                    "bytes",
                );
            }
            let peak = memory_mib(bookie.pid(), "VmHWM:")?;
            round.add_with(runner::highest, &name("peak memory"), peak, "MiB");
            Ok(())
        })?;
    }
    Ok(())
}

/// What all processes and the file system have written to the bookies' disk, if it is a block device.
fn device_bytes() -> Result<Option<u64>> {
    let run = |command: &mut Command| run_checked(command.arg(std::env::temp_dir()), TIMEOUT);
    run(Command::new("sync").arg("--file-system"))?;
    let device = run(Command::new("findmnt").args(["-no", "MAJ:MIN", "--target"]))?;
    let counters = std::fs::read_to_string(format!("/sys/dev/block/{}/stat", device.trim()));
    let sectors = counters
        .ok()
        .and_then(|it| it.split_whitespace().nth(6)?.parse::<u64>().ok());
    Ok(sectors.map(|it| it * 512))
}

impl Load {
    /// Returns the time from sending each add to its confirmation, sorted.
    fn run(&self, address: &str) -> Result<Vec<Duration>> {
        let mut sockets = Vec::new();
        for _ in 0..CONNECTIONS {
            let socket = TcpStream::connect(address)?;
            socket.set_nodelay(true)?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.set_write_timeout(Some(TIMEOUT))?;
            sockets.push(socket);
        }
        std::thread::scope(|scope| {
            let receive = |(at, socket)| scope.spawn(move || self.receive(at, socket));
            let receivers: Vec<_> = sockets.iter().enumerate().map(receive).collect();
            let sent = self.send(&sockets)?;
            let mut latencies = Vec::new();
            for receiver in receivers {
                let confirmed = receiver.join().ok().context("a receiver panicked")??;
                latencies.extend(confirmed.into_iter().map(|(add, at)| at - sent[add]));
            }
            latencies.sort_unstable();
            Ok(latencies)
        })
    }

    /// Returns when each add was sent.
    fn send(&self, sockets: &[TcpStream]) -> Result<Vec<Instant>> {
        let (digester, master_key) = (Digester::new(DigestType::Crc32c, b""), MasterKey::new(b""));
        let (started, mut sent) = (Instant::now(), Vec::with_capacity(self.count));
        let mut buffers = vec![Vec::<u8>::new(); CONNECTIONS];
        while sent.len() < self.count {
            std::thread::sleep(TICK);
            let due = (started.elapsed().as_secs_f64() * self.rate as f64) as usize;
            let due = due.min(self.count);
            for add in sent.len()..due {
                let entry = (add / LEDGERS) as i64;
                let header = EntryHeader {
                    ledger: self.first_ledger + (add % LEDGERS) as i64,
                    entry,
                    last_confirmed: entry - 1,
                    length: (entry as u64 + 1) * self.payload.len() as u64,
                };
                let request = Request::Add {
                    master_key,
                    entry: digester.encode(header, self.payload.clone()),
                    recovery: true,
                    high_priority: false,
                };
                let buffer = &mut buffers[add % CONNECTIONS];
                let tail = request.encode(buffer);
                buffer.extend_from_slice(tail.map_or(&[][..], |tail| tail));
            }
            sent.resize(due, Instant::now());
            for (mut socket, buffer) in sockets.iter().zip(&mut buffers) {
                socket.write_all(buffer)?;
                buffer.clear();
            }
        }
        Ok(sent)
    }

    /// Returns the number of each add of a connection, and when it was confirmed.
    fn receive(&self, connection: usize, mut socket: &TcpStream) -> Result<Vec<(usize, Instant)>> {
        let count = (connection..self.count).step_by(CONNECTIONS).len();
        let (mut confirmed, mut input) = (Vec::with_capacity(count), BytesMut::new());
        let mut buffer = vec![0; 64 * 1024];
        while confirmed.len() < count {
            let bytes = socket.read(&mut buffer)?;
            let now = Instant::now();
            ensure!(bytes > 0, "the bookie closed a connection");
            input.extend_from_slice(&buffer[..bytes]);
            while let Some(response) = Response::decode(&mut input, 1024)? {
                let Response::Add {
                    ledger,
                    entry,
                    result: Ok(()),
                } = response
                else {
                    bail!("the bookie answered {response:?}");
                };
                let add = entry as usize * LEDGERS + (ledger - self.first_ledger) as usize;
                confirmed.push((add, now));
            }
        }
        Ok(confirmed)
    }
}
