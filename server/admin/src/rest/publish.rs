//! `POST /hulse/publish/DOMAIN/TENANT/NAMESPACE/TOPIC`: publishes one message to a topic that
//! exists. This is a Hulse extension.

use super::messages::MessageId;
use super::prelude::*;
use crate::facade::PostedMessage;
use hulse_model::hash::java_string_hash;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/publish/{topic-domain}/{tenant}/{namespace}/{topic}")
        .route(POST, "", OnTopic(TopicOp::Produce), ServingCluster, publish);
}

/// In Base64 and with its topic, the message still fits in a request to the owner.
const PAYLOAD_BYTES_MAX: usize = 512 * 1024;

async fn publish(
    broker: BrokerFacade,
    Topic(topic): Topic,
    JsonBody(message): JsonBody<PostedMessage>,
) -> ApiResult<Json<MessageId>> {
    let bytes = message.decode()?.payload.len();
    if bytes > PAYLOAD_BYTES_MAX {
        let text = format!(
            "the payload of {bytes} bytes exceeds the HTTP limit of {PAYLOAD_BYTES_MAX}; publish \
             it with a client"
        );
        return Err(ApiError::new(413, text));
    }
    let partitions = broker.partitions(&topic).await?.names;
    // The default routing of Pulsar's Java client.
    let hash = match &message.key {
        Some(key) => u64::from(java_string_hash(key)),
        None => broker.now().wall.0,
    };
    let partition = &partitions[(hash % partitions.len() as u64) as usize];
    let position = broker.publish(partition, message).await?;
    Ok(Json(MessageId::new(position, partition.partition(), None)))
}
