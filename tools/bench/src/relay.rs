//! A baseline relay: one thread reads, writes to disk, syncs and echoes. This is the minimum work
//! of any durable broker, so its latency is due to the machine.

use super::clients::Schedule;
use super::disk::DiskProbe;
use super::report::Latencies;
use super::ticker::Ticker;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

/// Read buffer size in bytes.
const READ_BYTES: usize = 256 * 1024;

/// Sends messages through the relay for `duration`. Latency runs from the scheduled send to the
/// echo.
pub fn measure(
    runtime: &Runtime,
    probe: &mut DiskProbe,
    bytes: usize,
    schedule: Schedule,
    duration: Duration,
) -> io::Result<Latencies> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    std::thread::scope(|scope| {
        // If the relay fails, its socket closes and the client reports the error.
        scope.spawn(|| relay(server, probe));
        runtime.block_on(send_and_receive(client, bytes, schedule, duration))
    })
}

fn relay(mut socket: TcpStream, probe: &mut DiskProbe) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut buffer = vec![0; READ_BYTES];
    while let count @ 1.. = socket.read(&mut buffer)? {
        probe.write(count);
        socket.write_all(&buffer[..count])?;
    }
    Ok(())
}

async fn send_and_receive(
    socket: TcpStream,
    bytes: usize,
    schedule: Schedule,
    duration: Duration,
) -> io::Result<Latencies> {
    socket.set_nodelay(true)?;
    socket.set_nonblocking(true)?;
    let (reader, mut writer) = tokio::net::TcpStream::from_std(socket)?.into_split();
    let (started, count) = (Instant::now(), schedule.count_within(duration));
    let clock = Ticker::start(schedule.interval)?;
    let send = async {
        let message = vec![7; bytes];
        for number in 0..count {
            while schedule.due(number) > started.elapsed() {
                clock.tick().await?;
            }
            writer.write_all(&message).await?;
        }
        io::Result::Ok(())
    };
    let receive = async {
        let mut reader = tokio::io::BufReader::with_capacity(READ_BYTES, reader);
        let (mut message, mut latencies) = (vec![0; bytes], Latencies::default());
        for number in 0..count {
            reader.read_exact(&mut message).await?;
            latencies.add(started.elapsed().saturating_sub(schedule.due(number)));
        }
        Ok(latencies)
    };
    tokio::try_join!(send, receive).map(|((), latencies)| latencies)
}
