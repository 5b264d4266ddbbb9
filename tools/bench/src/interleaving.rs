//! Writes topics round-robin, so that each topic's entries are scattered on disk.

use super::BenchError;
use super::topic_setup::{await_events, open_clients};
use bytes::Bytes;
use hulse_pulsar_wire::client::{ClientEvent, ClientRequest, OutMessage};

const MESSAGE_BYTES: usize = 1024;

/// Creates the topics with one subscription each and publishes to them round-robin.
pub async fn publish_interleaved(
    url: &str,
    topics: &[String],
    entries: usize,
    batch: usize,
) -> Result<(), BenchError> {
    let mut connection = crate::connect::open(url).await?;
    open_clients(&mut connection, topics, 1).await?;
    let text: Vec<u8> = (0..MESSAGE_BYTES).map(|at| (at * 7 % 253) as u8).collect();
    let message = OutMessage {
        payload: Bytes::from(text),
        ..OutMessage::default()
    };
    for _ in 0..entries {
        for producer_id in 0..topics.len() as u64 {
            connection.request(ClientRequest::Send {
                producer_id,
                token: 0,
                messages: vec![message.clone(); batch],
                batch: batch > 1,
            });
        }
        await_events(&mut connection, topics.len(), |event| {
            matches!(event, ClientEvent::Sent { .. })
        })
        .await?;
    }
    Ok(())
}
