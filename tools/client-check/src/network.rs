//! The sockets of one session. Dropping the network closes them all.

use crate::broker::{BROKERS, Output};
use hulse_lens::frames::{Chunk, FrameReader};
use std::collections::BTreeMap;
use std::io;
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const EVENTS_MAX: usize = 16;

pub enum Event {
    /// A connection's number, and the index of the broker that accepted it.
    Opened(u32, usize),
    Received(u32, Chunk),
    Closed(u32),
}

pub struct Network {
    listeners: Vec<TcpListener>,
    connections: u32,
    /// The limit on the transcript bounds these queues.
    writers: BTreeMap<u32, mpsc::UnboundedSender<Output>>,
    sender: mpsc::Sender<Event>,
    events: mpsc::Receiver<Event>,
    tasks: JoinSet<()>,
}

impl Network {
    /// Listens on free loopback ports and returns their URLs.
    pub async fn bind() -> io::Result<(Network, [String; BROKERS])> {
        let mut urls: [String; BROKERS] = Default::default();
        let mut listeners = Vec::new();
        for url in &mut urls {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            *url = format!("pulsar://{}", listener.local_addr()?);
            listeners.push(listener);
        }
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let network = Network {
            listeners,
            connections: 0,
            writers: BTreeMap::new(),
            sender,
            events,
            tasks: JoinSet::new(),
        };
        Ok((network, urls))
    }

    /// Cancel safe.
    pub async fn next(&mut self) -> Event {
        std::future::poll_fn(|context| {
            if let Poll::Ready(Some(event)) = self.events.poll_recv(context) {
                return Poll::Ready(event);
            }
            let mut listeners = self.listeners.iter().enumerate();
            // After an error, the session's next tick polls again.
            let accepted =
                listeners.find_map(|(broker, listener)| match listener.poll_accept(context) {
                    Poll::Ready(Ok((socket, _))) => Some((broker, socket)),
                    _ => None,
                });
            match accepted {
                Some((broker, socket)) => Poll::Ready(Event::Opened(self.add(socket), broker)),
                None => Poll::Pending,
            }
        })
        .await
    }

    fn add(&mut self, socket: TcpStream) -> u32 {
        self.connections += 1;
        // Without it the test is only slower.
        let _ = socket.set_nodelay(true);
        let (reader, writer) = socket.into_split();
        let (outputs, queued) = mpsc::unbounded_channel();
        self.writers.insert(self.connections, outputs);
        self.tasks
            .spawn(read(reader, self.connections, self.sender.clone()));
        self.tasks.spawn(write(writer, queued));
        self.connections
    }

    pub fn write(&self, connection: u32, output: Output) {
        if let Some(writer) = self.writers.get(&connection) {
            // The reader reports a broken connection.
            let _ = writer.send(output);
        }
    }
}

/// Keeps reading after the broker has closed its side, because unread data would reset the
/// connection and could discard the last frames.
async fn read(socket: OwnedReadHalf, connection: u32, events: mpsc::Sender<Event>) {
    let mut frames = FrameReader::new(socket);
    while let Ok(Some(chunk)) = frames.next().await {
        // The client may close the connection within a frame.
        if !(matches!(chunk, Chunk::Bytes(_)) && frames.has_ended()) {
            let _ = events.send(Event::Received(connection, chunk)).await;
        }
    }
    let _ = events.send(Event::Closed(connection)).await;
}

async fn write(mut socket: OwnedWriteHalf, mut outputs: mpsc::UnboundedReceiver<Output>) {
    while let Some(output) = outputs.recv().await {
        match output {
            Output::Write(bytes) if socket.write_all(&bytes).await.is_ok() => {}
            Output::Pause => tokio::time::sleep(Duration::from_millis(1)).await,
            Output::Write(_) | Output::Close => return,
        }
    }
}
