//! The least that any broker has to do for a message, and nothing else: one thread reads what has come, writes it, syncs, and
//! sends it on. What a stream of messages waits for here, it waits for because of the machine.

use super::disk::Probe;
use super::load::Pace;
use super::metronome::Metronome;
use super::report::Latencies;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

/// Room for one read, bytes.
const READ_BYTES: usize = 256 * 1024;

/// Sends messages of so many bytes through it for this long: from when each was due until it is back.
pub fn carried(
    runtime: &Runtime,
    probe: &mut Probe,
    bytes: usize,
    pace: Pace,
    each: Duration,
) -> io::Result<Latencies> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    std::thread::scope(|scope| {
        // If it fails its socket is closed, and the client says so.
        scope.spawn(|| relay(server, probe));
        runtime.block_on(send_and_hear(client, bytes, pace, each))
    })
}

fn relay(mut socket: TcpStream, probe: &mut Probe) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut buffer = vec![0; READ_BYTES];
    while let count @ 1.. = socket.read(&mut buffer)? {
        probe.write(count);
        socket.write_all(&buffer[..count])?;
    }
    Ok(())
}

async fn send_and_hear(
    socket: TcpStream,
    bytes: usize,
    pace: Pace,
    each: Duration,
) -> io::Result<Latencies> {
    socket.set_nodelay(true)?;
    socket.set_nonblocking(true)?;
    let (reader, mut writer) = tokio::net::TcpStream::from_std(socket)?.into_split();
    let (began, count) = (Instant::now(), pace.within(each));
    let clock = Metronome::start(pace.interval)?;
    let send = async {
        let message = vec![7; bytes];
        for number in 0..count {
            while pace.due(number) > began.elapsed() {
                clock.beat().await?;
            }
            writer.write_all(&message).await?;
        }
        io::Result::Ok(())
    };
    let hear = async {
        let mut reader = tokio::io::BufReader::with_capacity(READ_BYTES, reader);
        let (mut message, mut latencies) = (vec![0; bytes], Latencies::default());
        for number in 0..count {
            reader.read_exact(&mut message).await?;
            latencies.add(began.elapsed().saturating_sub(pace.due(number)));
        }
        Ok(latencies)
    };
    tokio::try_join!(send, hear).map(|((), latencies)| latencies)
}
