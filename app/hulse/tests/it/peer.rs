//! A raw protocol client that can send arbitrary bytes.

use crate::support::Broker;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::{Frame, decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandConnect, CommandPong, CommandSend};
use hulse_transcript::{parse_command, print_command};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// A generous timeout that only a failing test reaches.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A write blocked for this long means that the broker has stopped reading.
pub const WRITE_STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Larger than any frame the broker sends in these tests.
const FRAME_BYTES_MAX: u32 = 6 * 1024 * 1024;

/// One connection.
pub struct Peer {
    socket: TcpStream,
    buffer: BytesMut,
}

impl Peer {
    /// Opens a TCP connection without sending CONNECT.
    pub fn without_handshake(broker: &Broker) -> Peer {
        Peer::open(&broker.binary)
    }

    fn open(address: &str) -> Peer {
        Peer::of(TcpStream::connect(address).unwrap())
    }

    /// Takes over an open connection.
    pub fn of(socket: TcpStream) -> Peer {
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        Peer {
            socket,
            buffer: BytesMut::new(),
        }
    }

    /// Connects and completes the handshake.
    pub fn connected(broker: &Broker) -> Peer {
        Peer::connected_to(&broker.binary)
    }

    /// Connects to `address` and completes the handshake.
    pub fn connected_to(address: &str) -> Peer {
        let mut peer = Peer::open(address);
        peer.write(&connect());
        assert!(matches!(peer.receive(), Some(Cmd::Connected(_))));
        peer
    }

    /// Sends a command whose response must contain a text.
    #[track_caller]
    pub fn expect(&mut self, command: &str, response: &str) {
        self.send_text(command);
        let received = self.receive_text();
        assert!(received.contains(response), "{command}: {received}");
    }

    /// Limits the kernel memory used for unread data, as if the client were on another machine.
    pub fn shrink_receive_buffer(&self) {
        rustix::net::sockopt::set_socket_recv_buffer_size(&self.socket, 32 * 1024).unwrap();
    }

    /// Sends bytes. A closed connection is detected by the next read.
    pub fn write(&mut self, bytes: &[u8]) {
        let _ = self.socket.write_all(bytes);
    }

    /// Sends a command.
    pub fn send(&mut self, command: Cmd) {
        self.write(&frame(command));
    }

    /// Sends a command in transcript syntax, even if required fields are missing.
    pub fn send_text(&mut self, line: &str) {
        let command = parse_command(&hulse_transcript::node::parse(line).unwrap()).unwrap();
        let mut bytes = BytesMut::new();
        encode_command(&command, &mut bytes);
        self.write(&bytes);
    }

    /// Sends a message.
    pub fn publish(&mut self, send: CommandSend, entry: &Bytes) {
        self.write(&message(send, entry));
    }

    /// Returns the next command, or `None` if the connection is closed. PINGs are answered and
    /// skipped.
    pub fn receive(&mut self) -> Option<Cmd> {
        loop {
            match self.receive_frame()?.command.cmd {
                Some(Cmd::Ping(_)) => self.send(Cmd::Pong(CommandPong {})),
                other => return other,
            }
        }
    }

    pub fn receive_frame(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = decode_frame(&mut self.buffer, FRAME_BYTES_MAX).unwrap() {
                return Some(frame);
            }
            let mut bytes = [0; 16 * 1024];
            match self.socket.read(&mut bytes) {
                Ok(0) => return None,
                Ok(count) => self.buffer.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return None,
                Err(error) => panic!("the broker neither answers nor closes: {error}"),
            }
        }
    }

    /// Returns the next command in transcript syntax, or `closed`.
    pub fn receive_text(&mut self) -> String {
        let command = self.receive().map(BaseCommand::new);
        command.map_or("closed".to_owned(), |command| print_command(&command))
    }

    /// Sends without reading until the broker stops accepting data.
    ///
    /// # Panics
    /// If the broker accepts more than `max` bytes.
    pub fn flood(&mut self, max: usize, mut frames: impl FnMut(u64) -> Bytes) -> u64 {
        use rustix::net::sockopt;
        // Use small socket buffers so that kernel buffering does not skew the count.
        sockopt::set_socket_recv_buffer_size(&self.socket, 16 * 1024).unwrap();
        sockopt::set_socket_send_buffer_size(&self.socket, 64 * 1024).unwrap();
        self.socket
            .set_write_timeout(Some(WRITE_STALL_TIMEOUT))
            .unwrap();
        let mut accepted = 0;
        for number in 0.. {
            let bytes = frames(number);
            let mut left = &bytes[..];
            while !left.is_empty() {
                match self.socket.write(left) {
                    Ok(count) => {
                        accepted += count;
                        left = &left[count..];
                    }
                    Err(error) if is_timeout(error.kind()) => return number,
                    Err(error) => panic!("the broker disconnected after {accepted} bytes: {error}"),
                }
            }
            assert!(accepted < max, "the broker applied no backpressure");
        }
        unreachable!("the range is unbounded");
    }
}

fn is_timeout(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// A CONNECT frame with a current protocol version.
pub fn connect() -> Bytes {
    frame(Cmd::Connect(CommandConnect {
        client_version: Some("hostile".to_owned()),
        protocol_version: Some(21),
        ..CommandConnect::default()
    }))
}

/// Encodes a command frame.
pub fn frame(command: Cmd) -> Bytes {
    let mut bytes = BytesMut::new();
    encode_command(&BaseCommand::new(command), &mut bytes);
    bytes.freeze()
}

/// Encodes a SEND frame with its payload.
pub fn message(send: CommandSend, entry: &Bytes) -> Bytes {
    let mut bytes = BytesMut::new();
    let command = BaseCommand::new(Cmd::Send(send));
    encode_payload_header(&command, entry.len(), &mut bytes);
    bytes.extend_from_slice(entry);
    bytes.freeze()
}
