//! A process runs one simulation, so each test starts this program again.

use crate::network::{self, Connection};
use crate::{Process, digest, elapsed};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);
const SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 2);
const HOUR: Duration = Duration::from_secs(3600);

/// Runs `test` once for each seed, and returns what it printed.
fn simulate(seeds: &[u64], test: impl AsyncFnOnce() -> String) -> Vec<String> {
    if let Ok(seed) = std::env::var("SIMULATED_SEED") {
        crate::start(seed.parse().unwrap(), CLIENT);
        println!("result: {}", runtime().block_on(test()));
        std::process::exit(0);
    }
    let run = |seed: &u64| {
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        command.args([
            std::thread::current().name().unwrap(),
            "--exact",
            "--nocapture",
        ]);
        let output = command
            .env("SIMULATED_SEED", seed.to_string())
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let result = text.split_once("result: ").map(|it| it.1.to_owned());
        result.unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&output.stderr)))
    };
    seeds.iter().map(run).collect()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
}

/// A server that sends everything back, and a connection to it.
async fn echo() -> (Process, TcpStream) {
    let process = Process::spawn(SERVER, || {
        runtime().block_on(async {
            let listener = TcpListener::bind((SERVER, 7)).await.unwrap();
            loop {
                let (mut reader, mut writer) = listener.accept().await.unwrap().0.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
            }
        })
    });
    sleep(Duration::from_millis(5)).await;
    let mut socket = TcpStream::connect((SERVER, 7)).await.unwrap();
    assert_eq!(round_trip(&mut socket).await, Ok(1));
    (process, socket)
}

async fn round_trip(socket: &mut TcpStream) -> Result<usize, ErrorKind> {
    socket.write_all(b"x").await.map_err(|it| it.kind())?;
    read(socket).await
}

async fn read(socket: &mut TcpStream) -> Result<usize, ErrorKind> {
    let read = timeout(HOUR, socket.read(&mut [0])).await;
    read.map_err(|_| ErrorKind::TimedOut)?
        .map_err(|it| it.kind())
}

#[test]
fn a_seed_determines_the_order_of_threads_and_the_random_numbers() {
    let results = simulate(&[1, 1, 2], async || {
        let order = Arc::new(Mutex::new(String::new()));
        let spawn = |name| {
            let order = Arc::clone(&order);
            std::thread::spawn(move || {
                for _ in 0..10 {
                    order.lock().unwrap().push(name);
                    std::thread::yield_now();
                }
            })
        };
        ['a', 'b', 'c']
            .map(spawn)
            .into_iter()
            .for_each(|it| it.join().unwrap());
        let hashed = std::collections::HashSet::<u32>::from_iter(0..20);
        format!("{} {hashed:?} {}", order.lock().unwrap(), digest())
    });
    assert_eq!(results[0], results[1]);
    let parts = |result: &String| {
        result
            .split_once(' ')
            .map(|(a, b)| (a.to_owned(), b[..60].to_owned()))
            .unwrap()
    };
    assert_ne!(parts(&results[0]).0, parts(&results[2]).0);
    assert_ne!(parts(&results[0]).1, parts(&results[2]).1);
}

#[test]
fn time_passes_only_while_all_threads_wait() {
    simulate(&[1], async || {
        let (started, wall) = (Instant::now(), std::time::SystemTime::now());
        std::thread::sleep(24 * HOUR);
        let waited = std::sync::mpsc::channel::<()>();
        assert!(waited.1.recv_timeout(HOUR).is_err());
        assert_eq!(
            (started.elapsed().as_secs(), elapsed().as_secs()),
            (25 * 3600, 25 * 3600)
        );
        crate::set_clock_offset(CLIENT, -3_600_000);
        assert_eq!(wall.elapsed().unwrap().as_secs(), 24 * 3600);
        String::new()
    });
}

#[test]
fn a_stream_stays_whole_under_partial_writes_and_a_full_window() {
    simulate(&[1, 2], async || {
        network::set_partial_writes(true);
        network::set_jitter(Duration::from_millis(5));
        let (mut reader, mut writer) = echo().await.1.into_split();
        let sent = Vec::from_iter((0..1_000_000_u32).map(|it| (it % 251) as u8));
        let mut received = vec![0; sent.len()];
        assert!(
            timeout(HOUR, writer.write_all(&sent)).await.is_err(),
            "nothing limits the sender"
        );
        let (mut reader_again, mut writer_again) =
            TcpStream::connect((SERVER, 7)).await.unwrap().into_split();
        tokio::try_join!(
            writer_again.write_all(&sent),
            reader_again.read_exact(&mut received)
        )
        .unwrap();
        assert!(sent == received);
        assert_eq!(reader.read_u8().await.unwrap(), 0);
        String::new()
    });
}

#[test]
fn pauses_and_partitions_delay_and_lose_nothing() {
    simulate(&[1], async || {
        let (process, mut socket) = echo().await;
        process.set_paused(true);
        assert_eq!(round_trip(&mut socket).await, Err(ErrorKind::TimedOut));
        process.set_paused(false);
        assert_eq!(read(&mut socket).await, Ok(1));
        network::block(SERVER, CLIENT);
        assert_eq!(round_trip(&mut socket).await, Err(ErrorKind::TimedOut));
        network::unblock(SERVER, CLIENT);
        assert_eq!(read(&mut socket).await, Ok(1));
        Connection::all()[0].silence();
        assert_eq!(round_trip(&mut socket).await, Err(ErrorKind::TimedOut));
        Connection::all()[0].reset();
        assert_eq!(read(&mut socket).await, Err(ErrorKind::ConnectionReset));
        String::new()
    });
}

#[test]
fn connections_share_a_slow_link_until_its_limit_is_lifted() {
    simulate(&[1], async || {
        let mut first = echo().await.1;
        let mut second = TcpStream::connect((SERVER, 7)).await.unwrap();
        network::set_bandwidth(SERVER, CLIENT, Some(1000));
        let sent = Vec::from_iter((0..50_000_u32).map(|it| (it % 251) as u8));
        let mut received = vec![0; sent.len()];
        let started = Instant::now();
        first.write_all(&sent).await.unwrap();
        first.read_exact(&mut received[..3500]).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), 3);

        second.write_all(&[0; 2000]).await.unwrap();
        second.read_exact(&mut [0; 2000]).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), 3 + 4);

        network::set_bandwidth(SERVER, CLIENT, None);
        first.read_exact(&mut received[3500..]).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), 3 + 4);
        assert!(sent == received);
        String::new()
    });
}

#[test]
fn a_thread_is_woken_when_data_reaches_a_host() {
    simulate(&[1], async || {
        let mut socket = echo().await.1;
        socket.write_all(b"x").await.unwrap();
        assert!(network::wait_for_data(SERVER, HOUR));
        assert_eq!(elapsed().as_secs(), 0);
        // The echo reaches another host.
        assert!(!network::wait_for_data(SERVER, HOUR));
        String::new()
    });
}

#[test]
fn peers_see_a_kill_at_once_and_a_power_cut_when_they_send() {
    simulate(&[1], async || {
        let (process, mut socket) = echo().await;
        process.kill();
        assert_eq!(read(&mut socket).await, Ok(0));
        let refused = TcpStream::connect((SERVER, 7)).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);

        let (process, mut socket) = echo().await;
        process.cut_power();
        assert_eq!(read(&mut socket).await, Err(ErrorKind::TimedOut));
        assert_eq!(
            round_trip(&mut socket).await,
            Err(ErrorKind::ConnectionReset)
        );
        String::new()
    });
}
