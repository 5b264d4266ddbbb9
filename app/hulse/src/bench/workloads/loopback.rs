//! What the machine's own network does between two threads, without a broker: the best that any client can see.

use super::super::BenchError;
use super::super::report::Latencies;
use super::{Bench, Context, MESSAGE_BYTES, MIB};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

/// How long each of the two is tried.
const PROBE_TIME: Duration = Duration::from_millis(300);

/// Bytes of a write when it is about the rate: an entry of many messages.
const CHUNK_BYTES: usize = 128 * 1024;

impl Bench {
    /// A message there and back, and as many bytes as go.
    pub(super) fn loopback(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let report = &mut *ctx.report;
        report.heading("the machine's own network, between two threads");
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

/// Bytes a second.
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

/// A connection to a thread that does this with its end until the other is closed.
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
