//! Topics that are written at the same time, entry by entry, so that what belongs to one lies far apart on the disk.

use super::BenchError;
use super::topic_setup::{await_events, open_clients};
use crate::connection::Connection;
use bytes::Bytes;
use hulse_client_core::{ClientEvent, ClientRequest, OutMessage};

const MESSAGE_BYTES: usize = 1024;

/// Makes the topics with a subscription each, and publishes to all of them in turns.
pub async fn publish_interleaved(
    url: &str,
    topics: &[String],
    entries: usize,
    batch: usize,
) -> Result<(), BenchError> {
    let mut connection = Connection::open(url).await?;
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
