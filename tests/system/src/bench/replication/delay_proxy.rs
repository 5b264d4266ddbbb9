//! A TCP proxy with latency and unlimited bandwidth.

use anyhow::Result;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// Forwards connections to `target` until this process ends, and returns the `HOST:PORT` for
/// clients. Each direction takes half the round trip.
pub fn start(target: &str, round_trip: Duration) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (address, target) = (listener.local_addr()?.to_string(), target.to_owned());
    spawn(move || {
        for client in listener.incoming().flatten() {
            // After a failure the client sees its connection closed.
            TcpStream::connect(&target)
                .and_then(|server| {
                    forward(client.try_clone()?, server.try_clone()?, round_trip / 2);
                    forward(server, client, round_trip / 2);
                    Ok(())
                })
                .ok();
        }
    });
    Ok(address)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, in_flight) = channel();
    spawn(move || {
        let mut buffer = vec![0; 256 * 1024];
        while let Ok(length @ 1..) = from.read(&mut buffer)
            && (sender.send((Instant::now() + delay, buffer[..length].to_vec()))).is_ok()
        {}
    });
    spawn(move || {
        to.set_nodelay(true).ok();
        for (due, bytes) in in_flight {
            sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both).ok();
    });
}
