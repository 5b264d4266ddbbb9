//! The network between the libraries and the broker. It delays entries, cuts connections, and
//! records what an application cannot see, such as resends.

mod tap;

use super::record::Recorder;
use anyhow::Result;
use bytes::BytesMut;
use hulse_pulsar_wire::frame::{Frame, decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tap::Tap;

const FRAME_BYTES_MAX: u32 = 1 << 24;

/// Forwards connections until it is dropped.
pub struct Link(Arc<Shared>);

struct Shared {
    address: SocketAddr,
    broker: String,
    send_delay: Duration,
    recorder: Arc<Recorder>,
    connections: Mutex<Vec<Weak<Connection>>>,
    is_dropped: AtomicBool,
}

struct Connection {
    client: TcpStream,
    broker: TcpStream,
    tap: Mutex<Tap>,
}

#[derive(Clone, Copy, PartialEq)]
enum Sender {
    Client,
    Broker,
}

impl Link {
    /// Listens on a free loopback port. `broker` is a `HOST:PORT`.
    pub fn start(broker: &str, send_delay: Duration, recorder: Arc<Recorder>) -> Result<Link> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let shared = Arc::new(Shared {
            address: listener.local_addr()?,
            broker: broker.to_owned(),
            send_delay,
            recorder,
            connections: Mutex::default(),
            is_dropped: AtomicBool::new(false),
        });
        let link = Link(shared.clone());
        std::thread::spawn(move || {
            for (number, client) in listener.incoming().flatten().enumerate() {
                if shared.is_dropped.load(Ordering::SeqCst) {
                    return;
                }
                let shared = shared.clone();
                std::thread::spawn(move || shared.serve(number, client));
            }
        });
        Ok(link)
    }

    pub fn url(&self) -> String {
        self.0.url()
    }

    /// Breaks the present connections. What they were carrying is lost.
    pub fn cut(&self) {
        let connections = std::mem::take(&mut *self.0.connections.lock().expect("not poisoned"));
        for connection in connections.iter().filter_map(Weak::upgrade) {
            connection.close();
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.0.is_dropped.store(true, Ordering::SeqCst);
        self.cut();
        // Wakes the thread that accepts.
        TcpStream::connect(self.0.address).ok();
    }
}

impl Connection {
    fn close(&self) {
        self.tap.lock().expect("not poisoned").close();
        self.client.shutdown(Shutdown::Both).ok();
        self.broker.shutdown(Shutdown::Both).ok();
    }
}

impl Shared {
    fn url(&self) -> String {
        format!("pulsar://{}", self.address)
    }

    fn serve(&self, number: usize, client: TcpStream) {
        let Ok(broker) = TcpStream::connect(&self.broker) else {
            return;
        };
        let tap = Mutex::new(Tap::new(number, self.recorder.clone()));
        let connection = &Arc::new(Connection {
            client,
            broker,
            tap,
        });
        self.connections
            .lock()
            .expect("not poisoned")
            .push(Arc::downgrade(connection));
        std::thread::scope(|scope| {
            for sender in [Sender::Client, Sender::Broker] {
                scope.spawn(move || {
                    // Broken connections are part of the test.
                    self.forward(connection, sender).ok();
                    connection.close();
                });
            }
        });
    }

    fn forward(&self, connection: &Connection, sender: Sender) -> Result<()> {
        let (mut from, mut to) = match sender {
            Sender::Client => (&connection.client, &connection.broker),
            Sender::Broker => (&connection.broker, &connection.client),
        };
        to.set_nodelay(true)?;
        let mut input = BytesMut::new();
        let mut buffer = vec![0; 16 * 1024];
        loop {
            while let Some(mut frame) = decode_frame(&mut input, FRAME_BYTES_MAX)? {
                match &mut frame.command.cmd {
                    Some(Cmd::Send(_)) => std::thread::sleep(self.send_delay),
                    Some(Cmd::LookupTopicResponse(response))
                        if response.broker_service_url.is_some() =>
                    {
                        response.broker_service_url = Some(self.url());
                    }
                    _ => {}
                }
                connection
                    .tap
                    .lock()
                    .expect("not poisoned")
                    .observe(sender, &frame)?;
                to.write_all(&encode(&frame))?;
            }
            match from.read(&mut buffer)? {
                0 => return Ok(()),
                length => input.extend_from_slice(&buffer[..length]),
            }
        }
    }
}

fn encode(frame: &Frame) -> BytesMut {
    let mut bytes = BytesMut::new();
    match &frame.payload {
        Some(payload) => {
            encode_payload_header(&frame.command, payload.len(), &mut bytes);
            bytes.extend_from_slice(payload);
        }
        None => encode_command(&frame.command, &mut bytes),
    }
    bytes
}
