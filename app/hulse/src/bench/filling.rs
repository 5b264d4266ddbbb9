//! Very many topics, each with a subscription and one message of 1 KiB that waits for it.

use super::BenchError;
use super::load::expect_calm;
use crate::link::Link;
use bytes::Bytes;
use hulse_client_core::{ClientAsk, ClientEvent, CreateProducer, OutMessage, Subscribe};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};

/// Topics that one connection fills at a time.
const AT_ONCE: u64 = 1000;

/// Makes topics `0..count`. Nobody stays connected.
pub async fn fill(url: &str, count: u64) -> Result<(), BenchError> {
    for first in (0..count).step_by(AT_ONCE as usize) {
        let mut link = Link::open(url).await?;
        let some = first..(first + AT_ONCE).min(count);
        let topics: Vec<String> = some
            .map(|number| format!("persistent://public/default/topic-{number}"))
            .collect();
        subscribe_and_produce(&mut link, &topics, 1).await?;
        for producer_id in 0..topics.len() as u64 {
            link.ask(ClientAsk::Send {
                producer_id,
                token: 0,
                messages: vec![OutMessage {
                    payload: Bytes::from_static(&[7; 1024]),
                    ..OutMessage::default()
                }],
                batch: false,
            });
        }
        hear(&mut link, topics.len(), |event| {
            matches!(event, ClientEvent::Sent { .. })
        })
        .await?;
    }
    Ok(())
}

/// A consumer with a queue of so many messages and a producer for each topic, with the topic's place in the list as id.
pub async fn subscribe_and_produce(
    link: &mut Link,
    topics: &[String],
    queue_size: u32,
) -> Result<(), BenchError> {
    for (id, topic) in (0..).zip(topics) {
        link.ask(ClientAsk::Subscribe(Subscribe {
            consumer_id: id,
            topic: topic.clone(),
            subscription: "bench".to_owned(),
            subscription_type: SubType::Shared,
            initial_position: InitialPosition::Earliest,
            queue_size,
            name: String::new(),
            says_took: false,
            ..Subscribe::default()
        }));
    }
    hear(link, topics.len(), |event| {
        matches!(event, ClientEvent::Subscribed { .. })
    })
    .await?;
    for (id, topic) in (0..).zip(topics) {
        link.ask(ClientAsk::CreateProducer(CreateProducer {
            producer_id: id,
            topic: topic.clone(),
            name: None,
        }));
    }
    hear(link, topics.len(), |event| {
        matches!(event, ClientEvent::ProducerCreated { .. })
    })
    .await
}

/// Waits for so many such events.
pub async fn hear(
    link: &mut Link,
    count: usize,
    is_it: impl Fn(&ClientEvent) -> bool,
) -> Result<(), BenchError> {
    for _ in 0..count {
        loop {
            let event = link.next().await?;
            if is_it(&event) {
                break;
            }
            expect_calm(&event)?;
        }
    }
    Ok(())
}
