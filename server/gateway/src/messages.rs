//! All messages of a topic in one response, as a reader gets them.

use crate::connections::CallerClient;
use crate::consumer::delivery::to_json;
use crate::{Caller, Gateway, Refusal};
use hulse_client::Position;
use hulse_client::gateway::{ConsumerOptions, is_null};
use hulse_model::TopicName;
use std::sync::Arc;

const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
const PREFETCH_BYTES: usize = 1024 * 1024;

impl Gateway {
    /// A JSON array of the messages as the WebSocket API delivers them, one partition after the other.
    /// Those without a value also have `isNull`.
    pub async fn messages(
        self: &Arc<Self>,
        caller: Caller,
        partitions: &[TopicName],
    ) -> Result<String, Refusal> {
        let client = CallerClient::connect(self, caller).await?;
        let options = ConsumerOptions {
            keeps_encrypted: true,
            ..ConsumerOptions::default()
        };
        let mut json = String::from("[");
        for partition in partitions {
            let reader = client
                .reader(partition.as_str())
                .start(Position::Earliest)
                .prefetch_bytes(PREFETCH_BYTES);
            let reader = options.clone().apply_to(reader).open().await?;
            while let Some(message) = reader.receive_available().await? {
                // Base64 takes four bytes for three.
                if json.len() + message.payload().len() / 3 * 4 > RESPONSE_BYTES_MAX {
                    let text = format!(
                        "the messages of {} exceed 16 MiB as JSON; use a reader",
                        partition.base()
                    );
                    reader.close().await?;
                    return Err(Refusal::new(413, text));
                }
                json.extend((json.len() > 1).then_some(','));
                json += &to_json(&message);
                if is_null(&message) {
                    json.insert_str(json.len() - 1, r#","isNull":true"#);
                }
            }
            reader.close().await?;
        }
        Ok(json + "]")
    }
}
