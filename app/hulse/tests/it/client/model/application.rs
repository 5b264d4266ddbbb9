//! The producers and pods of a scenario.

use super::history::History;
use super::scenario::{Acks, Failures, Scenario};
use crate::client::support::{SOON, cancel_after};
use hulse_client::{
    Batching, Consumer, ConsumerBuilder, ErrorKind, Message, Position, Producer, ProducerBuilder,
    Receipt,
};
use std::cell::RefCell;

pub async fn publish(producer: ProducerBuilder, scenario: &Scenario, index: u32) {
    let producer = configure(producer, scenario).create().await.unwrap();
    for number in scenario.numbers_of(index) {
        drop(enqueue(&producer, scenario, number).await);
    }
    producer.flush().await.unwrap();
}

pub fn configure(producer: ProducerBuilder, scenario: &Scenario) -> ProducerBuilder {
    let mut batching = Batching::new().max_messages(scenario.batch);
    if scenario.batches_by_key {
        batching = batching.by_key(true);
    }
    let batching = (scenario.batch > 1).then_some(batching.max_delay(SOON));
    let mut producer = producer
        .batching(batching)
        .compression(scenario.compression);
    if scenario.has_chunks {
        producer = producer.max_chunk_bytes(12_000);
    }
    producer.max_pending_bytes(1 << 20)
}

pub async fn enqueue(producer: &Producer, scenario: &Scenario, number: u32) -> Receipt {
    let message = producer.message(scenario.payload(number));
    let message = message.key(scenario.key(number).to_string());
    message.enqueue().await.unwrap()
}

/// Never returns.
pub async fn run_pod(
    builder: impl Fn() -> ConsumerBuilder,
    scenario: &Scenario,
    index: u32,
    history: &RefCell<History<'_>>,
) {
    let mut consumer = retry(async || builder().subscribe().await).await;
    let mut seeks = scenario.has_seek && index == 0;
    let mut restarts = scenario.has_restart && index == scenario.pods - 1;
    for round in 1_u32.. {
        let receive = async || match scenario.receives_batches {
            true => consumer.receive_batch(20, SOON).await.unwrap(),
            false => vec![consumer.receive().await.unwrap()],
        };
        let polls = if scenario.drops_receives {
            round % 3
        } else {
            0
        };
        let messages = match cancel_after(polls, receive()).await {
            Some(messages) => messages,
            None => receive().await,
        };
        for message in messages {
            let fails = history.borrow_mut().receive(scenario.verify(&message));
            answer(&consumer, &message, scenario, fails);
        }
        // The application is slow now and then, so that the queues fill.
        if round % 100 == 0 {
            tokio::time::sleep(SOON).await;
        }
        let received = history.borrow().received();
        if received > scenario.count / 3 && std::mem::take(&mut seeks) {
            retry(async || consumer.seek(Position::Earliest).await).await;
            // Other pods would still send the acks that they have queued, and a seek is for one cluster.
            if scenario.pods == 1 && !scenario.has_switches {
                history.borrow_mut().restart();
            }
        }
        if received > scenario.count / 2 && std::mem::take(&mut restarts) {
            let closed = consumer.close().await;
            assert!(
                closed.is_ok() || scenario.has_cuts || scenario.has_seek || scenario.has_switches,
                "{closed:?}"
            );
            consumer = retry(async || builder().subscribe().await).await;
        }
    }
}

fn answer(consumer: &Consumer, message: &Message, scenario: &Scenario, fails: bool) {
    let result = match (fails, scenario.acks) {
        (true, _) if scenario.failures == Failures::AckTimeouts => return,
        (true, _) => return consumer.nack(message),
        (false, Acks::Individual) => consumer.ack(message),
        (false, Acks::ById) => consumer.ack_id(message.topic(), message.id()),
        (false, Acks::Cumulative) => consumer.ack_cumulative(message),
    };
    if let Err(error) = result {
        assert_eq!(error.kind(), ErrorKind::Revoked, "{error}");
    }
}

/// The test's timeout ends the attempts.
async fn retry<T>(attempt: impl AsyncFn() -> hulse_client::Result<T>) -> T {
    loop {
        match attempt().await {
            Err(error) if error.is_retryable() => tokio::time::sleep(SOON).await,
            result => return result.unwrap(),
        }
    }
}
