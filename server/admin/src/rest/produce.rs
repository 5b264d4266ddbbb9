//! Pulsar's REST produce.

use super::prelude::*;
use crate::policies::applied::applied_field;
use axum::body::Bytes;
use hulse_gateway::{Caller, Destination, Published};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/topics/{domain}/{tenant}/{namespace}/{topic}")
        .route(POST, "", OnTopic(TopicOp::Produce), ServingCluster, produce)
        .route(POST, "/partitions/{partition}", OnTopic(TopicOp::Produce), ServingCluster, produce);
}

async fn produce(
    api: Api,
    caller: Caller,
    target: Target,
    Topic(topic): Topic,
    body: Bytes,
) -> ApiResult<Json<Published>> {
    let mut partitions = api.broker.partitions(&topic).await?;
    if !target.parameter("partition").is_empty() {
        let index: usize = target.number("partition")?;
        let one = partitions
            .names
            .get(index)
            .filter(|_| partitions.is_partitioned);
        let missing = || ApiError::new(404, format!("Topic {topic} has no partition {index}"));
        partitions.names = vec![one.ok_or_else(missing)?.clone()];
    }
    let destination = Destination {
        partitions: &partitions.names,
        deduplicates: applied_field(&api.broker, &topic, "deduplicationEnabled").await? == true,
    };
    Ok(Json(api.gateway.publish(caller, destination, &body).await?))
}
