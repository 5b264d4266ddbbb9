//! Publishes chunks in an order that clients produce only by chance.

use super::pulsar::Endpoints;
use super::raw_connection::RawConnection;
use anyhow::{Context, Result};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::time::{SystemTime, UNIX_EPOCH};

/// The chunks of each message.
const COUNT: usize = 3;

/// Sends chunks such as `a0`, the first of message `a`, of `bytes` each. Then the connection breaks.
pub fn publish(broker: &Endpoints, topic: &str, bytes: usize, chunks: &[&str]) -> Result<()> {
    let mut connection = RawConnection::open(&broker.url)?;
    let producer = format!(
        r#"PRODUCER topic="persistent://{topic}" producer_id=1 request_id=1 schema={{name="" schema_data="" type=String}}"#
    );
    connection.request(&producer, &[], "PRODUCER_SUCCESS")?;
    let now_ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)?
        .as_millis()
        .try_into()?;
    for chunk in chunks {
        let name_bytes = chunk.len().saturating_sub(1);
        let (name, id) = chunk
            .split_at_checked(name_bytes)
            .context("a chunk has no id")?;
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
        connection.request(send, &encode_entry(&metadata, &payload), "SEND_RECEIPT")?;
    }
    Ok(())
}
