//! Workload `loopback`: TCP between two threads without a broker, the upper bound for any client.

use super::super::BenchError;
use super::super::report::Latencies;
use super::{Bench, Context, MESSAGE_BYTES, MIB};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

/// Duration of each measurement.
const PROBE_TIME: Duration = Duration::from_millis(300);

/// Write size for the throughput measurement, matching one batched entry.
const CHUNK_BYTES: usize = 128 * 1024;

impl Bench {
    /// Measures round-trip latency and one-way throughput.
    pub(super) fn loopback(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let report = &mut *ctx.report;
        report.heading("loopback TCP between two threads");
        let failed = |error| BenchError::File("127.0.0.1".to_owned(), error);
        let mut round_trip = round_trip().map_err(failed)?;
        report.add_latency("loopback, 1 KiB there and back", &mut round_trip);
        let rate = throughput().map_err(failed)?;
        report.add("loopback, one way", rate / MIB, "MiB/s");
        Ok(())
    }
}

fn round_trip() -> io::Result<Latencies> {
    let mut socket = connect_to_thread(|mut other| {
        let mut message = [0; MESSAGE_BYTES];
        while other.read_exact(&mut message).is_ok() {
            other.write_all(&message)?;
        }
        Ok(())
    })?;
    socket.set_nodelay(true)?;
    let mut latencies = Latencies::default();
    let mut message = [7; MESSAGE_BYTES];
    let started = Instant::now();
    while started.elapsed() < PROBE_TIME {
        let one = Instant::now();
        socket.write_all(&message)?;
        socket.read_exact(&mut message)?;
        latencies.add(one.elapsed());
    }
    Ok(latencies)
}

/// Bytes per second.
fn throughput() -> io::Result<f64> {
    let mut socket =
        connect_to_thread(|mut other| io::copy(&mut other, &mut io::sink()).map(drop))?;
    let chunk = vec![7; CHUNK_BYTES];
    let (started, mut bytes) = (Instant::now(), 0);
    while started.elapsed() < PROBE_TIME {
        socket.write_all(&chunk)?;
        bytes += CHUNK_BYTES;
    }
    Ok(bytes as f64 / started.elapsed().as_secs_f64())
}

/// Returns a socket connected to a new thread that runs `serve` on the other end.
fn connect_to_thread(
    serve: impl FnOnce(TcpStream) -> io::Result<()> + Send + 'static,
) -> io::Result<TcpStream> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let socket = TcpStream::connect(listener.local_addr()?)?;
    let (other, _) = listener.accept()?;
    other.set_nodelay(true)?;
    std::thread::spawn(move || serve(other));
    Ok(socket)
}
