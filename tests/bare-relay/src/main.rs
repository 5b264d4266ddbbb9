//! The floor for a broker's CPU time: one thread that parses frames, verifies checksums, syncs and forwards.
//! It serves one topic with one subscription at a time, drops every ack, and cannot be restarted.
//!
//! `hulse-bare-relay DIRECTORY PORT COUNT_PORT` listens on loopback. A connection to `COUNT_PORT` gets
//! the number of messages received plus those delivered.

mod connection;
mod log;
mod relay;
mod requests;

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token};
use relay::Relay;
use std::error::Error;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The connections have the tokens from 0 on.
const LISTENER: Token = Token(usize::MAX - 1);
const COUNT_LISTENER: Token = Token(usize::MAX - 2);

/// What arrives in this time shares a sync, as with Hulse's default `journalMaxGroupWaitMSec`.
const ROUND_MIN: Duration = Duration::from_millis(1);

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [directory, port, count_port] = &arguments[..] else {
        return Err("usage: hulse-bare-relay DIRECTORY PORT COUNT_PORT".into());
    };
    let mut poll = Poll::new()?;
    let count_listener = listen(&poll, count_port, COUNT_LISTENER)?;
    let listener = listen(&poll, port, LISTENER)?;
    let url = format!("pulsar://{}", listener.local_addr()?);
    let mut relay = Relay::new(log::Log::new(directory.as_ref())?, url);
    let mut events = Events::with_capacity(1024);
    loop {
        match poll.poll(&mut events, None) {
            // The benchmark suspends the relay between its turns.
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
            outcome => outcome?,
        }
        let started = Instant::now();
        for event in &events {
            match event.token() {
                LISTENER => {
                    while let Ok((socket, _)) = listener.accept() {
                        relay.add_connection(socket, poll.registry())?;
                    }
                }
                COUNT_LISTENER => {
                    while let Ok((mut socket, _)) = count_listener.accept() {
                        // A client that only checks the port has gone by now.
                        _ = socket.write_all(relay.messages().to_string().as_bytes());
                    }
                }
                token if event.is_readable() => relay.read(token)?,
                _ => {}
            }
        }
        relay.finish_round()?;
        std::thread::sleep(ROUND_MIN.saturating_sub(started.elapsed()));
    }
}

fn listen(poll: &Poll, port: &str, token: Token) -> Result<TcpListener> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.parse()?));
    let mut listener = TcpListener::bind(address)?;
    poll.registry()
        .register(&mut listener, token, Interest::READABLE)?;
    Ok(listener)
}
