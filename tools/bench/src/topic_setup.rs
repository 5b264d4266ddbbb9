//! Creates many topics, each with a subscription and a backlog of one 1 KiB message.

use super::BenchError;
use super::clients::ensure_no_failure;
use bytes::Bytes;
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{
    ClientEvent, ClientRequest, CreateProducer, OutMessage, Subscribe,
};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};

const TOPICS_PER_CONNECTION: u64 = 1000;

/// Creates topics `0..count` and disconnects.
pub async fn create_topics(url: &str, count: u64) -> Result<(), BenchError> {
    for first in (0..count).step_by(TOPICS_PER_CONNECTION as usize) {
        let mut connection = crate::connect::open(url).await?;
        let range = first..(first + TOPICS_PER_CONNECTION).min(count);
        let topics: Vec<String> = range
            .map(|number| format!("persistent://public/default/topic-{number}"))
            .collect();
        open_clients(&mut connection, &topics, 1).await?;
        for producer_id in 0..topics.len() as u64 {
            connection.request(ClientRequest::Send {
                producer_id,
                token: 0,
                messages: vec![OutMessage {
                    payload: Bytes::from_static(&[7; 1024]),
                    ..OutMessage::default()
                }],
                batch: false,
            });
        }
        await_events(&mut connection, topics.len(), |event| {
            matches!(event, ClientEvent::Sent { .. })
        })
        .await?;
    }
    Ok(())
}

/// Opens a consumer and a producer on each topic. Their id is the topic's index in `topics`.
pub async fn open_clients(
    connection: &mut Connection,
    topics: &[String],
    queue_size: u32,
) -> Result<(), BenchError> {
    for (id, topic) in (0..).zip(topics) {
        connection.request(ClientRequest::Subscribe(Subscribe {
            consumer_id: id,
            topic: topic.clone(),
            subscription: "bench".to_owned(),
            subscription_type: SubType::Shared,
            initial_position: InitialPosition::Earliest,
            queue_size,
            name: String::new(),
            manual_permits: false,
            ..Subscribe::default()
        }));
    }
    await_events(connection, topics.len(), |event| {
        matches!(event, ClientEvent::Subscribed { .. })
    })
    .await?;
    for (id, topic) in (0..).zip(topics) {
        connection.request(ClientRequest::CreateProducer(CreateProducer {
            producer_id: id,
            topic: topic.clone(),
            ..Default::default()
        }));
    }
    await_events(connection, topics.len(), |event| {
        matches!(event, ClientEvent::ProducerCreated { .. })
    })
    .await
}

/// Waits for `count` matching events.
pub async fn await_events(
    connection: &mut Connection,
    count: usize,
    is_match: impl Fn(&ClientEvent) -> bool,
) -> Result<(), BenchError> {
    for _ in 0..count {
        loop {
            let event = connection.next().await?;
            if is_match(&event) {
                break;
            }
            ensure_no_failure(&event)?;
        }
    }
    Ok(())
}
