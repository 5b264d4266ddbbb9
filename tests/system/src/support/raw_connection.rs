//! A connection on which a test writes the protocol's commands itself.

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::{BaseCommand, MessageMetadata};
use hulse_transcript::{node, parse_command, print_command};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const FRAME_BYTES_MAX: u32 = 1 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Commands are written as in transcripts, and are sent when the connection next waits for one.
pub struct RawConnection {
    socket: TcpStream,
    input: BytesMut,
    output: BytesMut,
}

impl RawConnection {
    /// Connects to a `pulsar://` URL, and completes the handshake.
    pub fn open(url: &str) -> Result<RawConnection> {
        let socket = TcpStream::connect(url.trim_start_matches("pulsar://"))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut connection = RawConnection {
            socket,
            input: BytesMut::new(),
            output: BytesMut::new(),
        };
        let connect = r#"CONNECT client_version="raw" protocol_version=21"#;
        connection.request(connect, &[], "CONNECTED")?;
        Ok(connection)
    }

    /// Queues a command, with an entry unless that is empty.
    pub fn send(&mut self, command: &str, entry: &[u8]) -> Result<()> {
        let command = parse_command(&node::parse(command)?)?;
        if entry.is_empty() {
            encode_command(&command, &mut self.output);
        } else {
            encode_payload_header(&command, entry.len(), &mut self.output);
            self.output.extend_from_slice(entry);
        }
        Ok(())
    }

    /// The broker's next command.
    pub fn receive(&mut self) -> Result<BaseCommand> {
        loop {
            if let Some(frame) = decode_frame(&mut self.input, FRAME_BYTES_MAX)? {
                return Ok(frame.command);
            }
            self.socket.write_all(&self.output.split())?;
            let mut buffer = [0; 16 * 1024];
            let bytes = self.socket.read(&mut buffer);
            let bytes = bytes.context("the broker does not answer")?;
            ensure!(bytes > 0, "the broker has closed the connection");
            self.input.extend_from_slice(&buffer[..bytes]);
        }
    }

    /// Sends a command, and checks that the broker's next one begins with `expected`.
    pub fn request(&mut self, command: &str, entry: &[u8], expected: &str) -> Result<()> {
        self.send(command, entry)?;
        let response = print_command(&self.receive()?);
        ensure!(response.starts_with(expected), "got {response}");
        Ok(())
    }
}

/// Publishes one entry to `TENANT/NAMESPACE/TOPIC`, and adds the required fields to its metadata.
pub fn publish_entry(
    url: &str,
    topic: &str,
    metadata: MessageMetadata,
    payload: &[u8],
) -> Result<()> {
    let mut connection = RawConnection::open(url)?;
    let producer = format!(r#"PRODUCER topic="persistent://{topic}" producer_id=1 request_id=1"#);
    connection.request(&producer, &[], "PRODUCER_SUCCESS")?;
    let metadata = MessageMetadata {
        producer_name: Some("raw".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..metadata
    };
    let entry = encode_entry(&metadata, payload);
    connection.request("SEND producer_id=1 sequence_id=0", &entry, "SEND_RECEIPT")
}
