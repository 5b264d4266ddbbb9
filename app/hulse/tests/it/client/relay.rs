//! A TCP relay to the broker under test, which can lose connections, damage data and be slow.

use crate::client::support::{Fixture, builder, eventually};
use hulse_client::ClientBuilder;
use hulse_pulsar_wire::proto::base_command::Type;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// The relay changes this text wherever the broker sends it.
pub const DAMAGED: &str = "damage this payload";

#[derive(Default)]
pub struct Relay {
    pub url: String,
    /// Accepted so far.
    pub connections: AtomicUsize,
    /// Whether to drop what the broker sends.
    pub is_muted: AtomicBool,
    /// Whether to close new connections at once.
    pub is_down: AtomicBool,
    /// Whether to stop reading what the client sends, until the next cut.
    pub is_stalled: AtomicBool,
    /// Whether to drop the broker's responses to lookups.
    pub drops_lookups: AtomicBool,
    /// The bytes per second from the broker on each connection; 0 is no limit.
    pub rate: AtomicUsize,
    /// Passed on from the broker so far.
    pub received_bytes: AtomicUsize,
    /// The same in frames, by their type.
    received_frames: Mutex<BTreeMap<i32, usize>>,
    cuts: Notify,
    /// How many more bytes of the client to pass on, before the rest waits for `resume`.
    allowance: Mutex<Option<usize>>,
}

impl Relay {
    pub async fn start(fixture: &Fixture) -> Arc<Relay> {
        Relay::to(&fixture.url).await
    }

    pub async fn to(url: &str) -> Arc<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = Arc::new(Relay {
            url: format!("pulsar://{}", listener.local_addr().unwrap()),
            ..Relay::default()
        });
        let broker = url.trim_start_matches("pulsar://").to_owned();
        let shared = relay.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                shared.connections.fetch_add(1, SeqCst);
                if !shared.is_down.load(SeqCst) {
                    tokio::spawn(shared.clone().forward(client, broker.clone()));
                }
            }
        });
        relay
    }

    pub fn client(&self) -> ClientBuilder {
        builder(&self.url).prefer_service_url(true)
    }

    /// How many frames of a type the broker has sent through it.
    pub fn received(&self, kind: Type) -> usize {
        let frames = self.received_frames.lock().unwrap();
        frames.get(&(kind as i32)).copied().unwrap_or(0)
    }

    pub fn stall_after(&self, bytes: usize) {
        *self.allowance.lock().unwrap() = Some(bytes);
    }

    pub fn resume(&self) {
        *self.allowance.lock().unwrap() = None;
    }

    /// Closes all connections, and refuses new ones or accepts them again.
    pub fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, SeqCst);
        if is_down {
            self.cut();
        }
    }

    /// Closes all connections.
    pub fn cut(&self) {
        self.cuts.notify_waiters();
    }

    async fn forward(self: Arc<Relay>, mut client: TcpStream, broker: String) {
        let cut = self.cuts.notified();
        let mut broker = TcpStream::connect(broker).await.unwrap();
        for socket in [&client, &broker] {
            socket.set_nodelay(true).unwrap();
        }
        let (mut from_client, mut to_client) = client.split();
        let (mut from_broker, mut to_broker) = broker.split();
        let downstream = async {
            let mut has_dropped = false;
            while let Ok(size) = from_broker.read_u32().await {
                let mut frame = vec![0; size as usize];
                from_broker.read_exact(&mut frame).await.ok()?;
                let mut windows = frame.windows(DAMAGED.len());
                if let Some(at) = windows.position(|it| it == DAMAGED.as_bytes()) {
                    frame[at] ^= 1;
                }
                has_dropped |= self.is_muted.load(SeqCst);
                // The type is the command's first field.
                let kind = i32::from(frame[5]);
                let is_lookup = kind == Type::LookupResponse as i32;
                if has_dropped || is_lookup && self.drops_lookups.load(SeqCst) {
                    continue;
                }
                if let rate @ 1.. = self.rate.load(SeqCst) {
                    let seconds = frame.len() as f64 / rate as f64;
                    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
                }
                let frame = [&size.to_be_bytes()[..], &frame].concat();
                self.received_bytes.fetch_add(frame.len(), SeqCst);
                to_client.write_all(&frame).await.ok()?;
                *self
                    .received_frames
                    .lock()
                    .unwrap()
                    .entry(kind)
                    .or_default() += 1;
            }
            Some(())
        };
        let upstream = async {
            let mut buffer = vec![0; 64 * 1024];
            while let Ok(count @ 1..) = from_client.read(&mut buffer).await {
                if self.is_stalled.load(SeqCst) {
                    std::future::pending::<()>().await;
                }
                let allowed = self
                    .allowance
                    .lock()
                    .unwrap()
                    .as_mut()
                    .map_or(count, |left| {
                        let allowed = count.min(*left);
                        *left -= allowed;
                        allowed
                    });
                to_broker.write_all(&buffer[..allowed]).await.ok()?;
                if allowed < count {
                    eventually(|| self.allowance.lock().unwrap().is_none()).await;
                    to_broker.write_all(&buffer[allowed..count]).await.ok()?;
                }
            }
            Some(())
        };
        tokio::select! {
            () = cut => {}
            _ = upstream => {}
            _ = downstream => {}
        }
    }
}
