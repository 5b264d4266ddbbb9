//! Publishes chunks in an order that clients produce only by chance.

use crate::support::pulsar::Endpoints;
use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::{BaseCommand, MessageMetadata};
use hulse_transcript::{node, parse_command, print_command};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The chunks of each message.
const COUNT: usize = 3;

/// Sends chunks such as `a0`, the first of message `a`, of `bytes` each. Then the connection breaks.
pub fn publish(broker: &Endpoints, topic: &str, bytes: usize, chunks: &[&str]) -> Result<()> {
    let mut socket = TcpStream::connect(broker.url.trim_start_matches("pulsar://"))?;
    socket.set_read_timeout(Some(Duration::from_secs(30)))?;
    request(
        &mut socket,
        r#"CONNECT client_version="chunks" protocol_version=21"#,
        &[],
        "CONNECTED",
    )?;
    let producer = format!(
        r#"PRODUCER topic="persistent://{topic}" producer_id=1 request_id=1 schema={{name="" schema_data="" type=String}}"#
    );
    request(&mut socket, &producer, &[], "PRODUCER_SUCCESS")?;
    let now_ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)?
        .as_millis()
        .try_into()?;
    for chunk in chunks {
        let (name, id) = chunk.split_at_checked(1).context("a chunk has no name")?;
        let metadata = MessageMetadata {
            producer_name: Some(name.to_owned()),
            sequence_id: Some(0),
            publish_time: Some(now_ms),
            uuid: Some(format!("{name}-0")),
            chunk_id: Some(id.parse()?),
            num_chunks_from_msg: Some(COUNT.try_into()?),
            total_chunk_msg_size: Some((COUNT * bytes).try_into()?),
            uncompressed_size: Some((COUNT * bytes).try_into()?),
            ..MessageMetadata::default()
        };
        let mut payload = Vec::from(if id == "0" { name } else { "" });
        payload.resize(bytes, b' ');
        let send = "SEND producer_id=1 sequence_id=0 is_chunk=true";
        request(
            &mut socket,
            send,
            &encode_entry(&metadata, &payload),
            "SEND_RECEIPT",
        )?;
    }
    Ok(())
}

fn request(socket: &mut TcpStream, command: &str, entry: &[u8], expected: &str) -> Result<()> {
    let command: BaseCommand = parse_command(&node::parse(command)?)?;
    let mut bytes = BytesMut::new();
    match entry {
        [] => encode_command(&command, &mut bytes),
        _ => encode_payload_header(&command, entry.len(), &mut bytes),
    }
    socket.write_all(&[&bytes, entry].concat())?;
    bytes.clear();
    let response = loop {
        if let Some(frame) = decode_frame(&mut bytes, 4096)? {
            break print_command(&frame.command);
        }
        let mut byte = [0];
        socket.read_exact(&mut byte)?;
        bytes.extend(byte);
    };
    ensure!(response.starts_with(expected), "got {response}");
    Ok(())
}
