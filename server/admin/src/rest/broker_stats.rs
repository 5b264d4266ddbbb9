//! Broker stats: those of all topics by namespace, bundle and domain. Pulsar
//! Manager builds its tenant, namespace and topic views from this.
//!
//! The response is about 50 MB for 100,000 topics, so it is streamed. Only the topic names, which
//! are shared with the shards, are held throughout.

use super::prelude::*;
use crate::http::response::JSON_CONTENT_TYPE;
use crate::http::streaming_body::{BodyWriter, StreamError, StreamingBody};
use crate::stats::summary::TopicSummaryJson;
use axum::body::Body;
use hulse_model::{BundleRange, Bundles, Domain, TopicName};
use serde_json::{Value, json};
use std::io::ErrorKind::TimedOut;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/broker-stats")
        .route(GET, "/metrics", Superuser, AnyBroker, metrics)
        .route(GET, "/load-report", Superuser, AnyBroker, load_report)
        .route(GET, "/topics", Superuser, AnyBroker, topics)
        .route(GET, "/destinations", Superuser, AnyBroker, topics);
}

const TOPICS_PER_REQUEST: usize = 200;

/// Topics assigned to bundles before yielding to other tasks.
const TOPICS_PER_YIELD: usize = 1000;

/// A topic's bundle, whether it is non-persistent, and its name.
type SortKey = (BundleRange, bool, TopicName);

async fn metrics(api: Api) -> ApiResult<Json<Vec<Value>>> {
    let _permit = api.metrics.acquire().await?;
    crate::metrics::as_json(&api.broker).await.map(Json)
}

/// A standalone broker has no load report, as in Pulsar.
async fn load_report(broker: BrokerFacade) -> ApiResult<Response> {
    Ok(match broker.cluster() {
        Some(cluster) => Json(cluster.snapshot().await?.load_report).into_response(),
        None => Empty::NoContent.into_response(),
    })
}

async fn topics(api: Api) -> ApiResult<Response> {
    let permit = api.metrics.acquire().await?;
    let (mut writer, body) = StreamingBody::new();
    tokio::spawn(async move {
        let written = write_all(&api.broker, &mut writer).await;
        writer.finish(written).await;
        drop(permit);
    });
    Ok((JSON_CONTENT_TYPE, Body::new(body)).into_response())
}

async fn write_all(broker: &BrokerFacade, writer: &mut BodyWriter) -> Result<(), StreamError> {
    writer.write("{").await?;
    let known = broker.known_topics().await;
    let known = known.map_err(|_| StreamError::Failed(TimedOut))?;
    for (index, (namespace, topics)) in known.into_iter().enumerate() {
        let bundles = broker.bundles(&namespace).await.unwrap_or_default();
        begin_object(writer, index == 0, namespace.as_str()).await?;
        let keys = sorted(topics, &bundles).await;
        for (index, keys) in keys.chunk_by(|a, b| a.0 == b.0).enumerate() {
            let bundle = keys.first().map_or(BundleRange::FULL, |key| key.0);
            begin_object(writer, index == 0, &bundle.to_string()).await?;
            let persistent = keys.partition_point(|(_, is_non_persistent, _)| !is_non_persistent);
            let (persistent, non_persistent) = keys.split_at(persistent);
            begin_object(writer, true, "persistent").await?;
            write_topics(broker, writer, persistent).await?;
            if !non_persistent.is_empty() {
                begin_object(writer, false, "non-persistent").await?;
                write_topics(broker, writer, non_persistent).await?;
            }
            writer.write("}").await?;
        }
        writer.write("}").await?;
    }
    writer.write("}").await
}

async fn begin_object(
    writer: &mut BodyWriter,
    is_first: bool,
    name: &str,
) -> Result<(), StreamError> {
    let comma = if is_first { "" } else { "," };
    writer.write(&format!("{comma}{}:{{", json!(name))).await
}

async fn sorted(topics: Vec<TopicName>, bundles: &Bundles) -> Vec<SortKey> {
    let mut keys = Vec::with_capacity(topics.len());
    for chunk in topics.chunks(TOPICS_PER_YIELD) {
        keys.extend(chunk.iter().map(|topic| {
            let is_non_persistent = topic.domain() == Domain::NonPersistent;
            (
                bundles.bundle_of(topic).range,
                is_non_persistent,
                topic.clone(),
            )
        }));
        tokio::task::yield_now().await;
    }
    keys.sort_by_key(|(bundle, is_non_persistent, _)| (*bundle, *is_non_persistent));
    keys
}

/// Writes topics into the open JSON object and closes it.
async fn write_topics(
    broker: &BrokerFacade,
    writer: &mut BodyWriter,
    keys: &[SortKey],
) -> Result<(), StreamError> {
    let mut comma = "";
    for chunk in keys.chunks(TOPICS_PER_REQUEST) {
        let mut remaining: Vec<TopicName> = chunk.iter().map(|key| key.2.clone()).collect();
        while !remaining.is_empty() {
            let page = broker.take_stats(&mut remaining).await;
            let now = broker.now().wall;
            for entry in page.map_err(|_| StreamError::Failed(TimedOut))? {
                let name = json!(entry.topic);
                let summary = json!(TopicSummaryJson::new(&entry.stats, now));
                writer.write(&format!("{comma}{name}:{summary}")).await?;
                comma = ",";
            }
        }
    }
    writer.write("}").await
}
