//! The application of the model. It follows the manual, and gives up at random.

use super::{Acks, COUNT, OPERATION_TIMEOUT, Results, Scenario};
use crate::client::relay::Relay;
use crate::client::support::*;
use fastrand::Rng;
use hulse_client::{Client, Consumer, ErrorKind, Message, MessageBuilder, Producer};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);

/// No call may take longer, even on a busy machine.
const CALL_TIME_MAX: Duration = Duration::from_secs(15);

pub struct Pod<'a> {
    pub it: &'a Fixture,
    pub scenario: &'a Scenario,
    pub relay: &'a Relay,
    pub results: &'a RefCell<Results>,
    pub is_calm: &'a Cell<bool>,
    pub is_done: &'a Cell<bool>,
    pub random: RefCell<Rng>,
}

impl Pod<'_> {
    pub async fn run(self, index: u32) {
        while !self.is_done.get() {
            let client = self
                .relay
                .client()
                .operation_timeout(OPERATION_TIMEOUT)
                .connect();
            let Some(Ok(client)) = self.call(client).await else {
                sleep(SOON).await;
                continue;
            };
            while !self.is_done.get() && !self.gives_up(2) {
                self.run_consumer(&client, index).await;
            }
            if self.call(client.close()).await.is_none() {
                ends(client.close()).await;
            }
        }
    }

    fn gives_up(&self, one_in: u32) -> bool {
        // On a busy machine, the faults can be over before much is received.
        let is_calm = self.is_calm.get() && self.results.borrow().received >= COUNT as usize;
        !is_calm && self.random.borrow_mut().u32(..one_in) == 0
    }

    async fn call<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let polls = self.random.borrow_mut().u32(..3);
        ends(cancel_after(
            if self.gives_up(25) { polls } else { u32::MAX },
            call,
        ))
        .await
    }

    async fn run_consumer(&self, client: &Client, index: u32) {
        let input = consumer(client, &self.it.topic("in")).subscription_type(self.scenario.kind);
        let input = input.name(index.to_string()).nack_backoff(SOON, SOON);
        let output = client
            .producer(self.it.topic("out"))
            .send_timeout(Some(OPERATION_TIMEOUT));
        let opened = (
            self.call(input.subscribe()).await,
            self.call(output.create()).await,
        );
        let (Some(Ok(input)), Some(Ok(output))) = opened else {
            return sleep(SOON).await;
        };
        let mut acked = Vec::new();
        while !self.is_done.get() && !self.gives_up(40) {
            let messages = match self
                .call(input.receive_batch(self.scenario.per_round, SOON))
                .await
            {
                Some(Ok(messages)) if !messages.is_empty() => messages,
                Some(Err(error)) => return assert!(error.is_retryable(), "{error}"),
                _ => continue,
            };
            self.results.borrow_mut().received += messages.len();
            for number in messages.iter().map(number) {
                let is_confirmed = self.results.borrow().confirmed.contains(&number);
                // Apache Pulsar confirms an ack before it stores it.
                assert!(
                    !is_confirmed || !self.it.is_hulse,
                    "{number} came after its ack was confirmed"
                );
            }
            match self.scenario.acks {
                Acks::Plain => self.copy(&input, &output, &messages, &mut acked).await,
                _ => {
                    self.copy_in_transaction(client, &input, &output, &messages)
                        .await
                }
            }
            if !self.is_calm.get() {
                sleep(Duration::from_millis(3) * messages.len() as u32).await;
            }
        }
        // A `close` reports the losses of the last operation timeout, and a `flush` all.
        if !self.gives_up(4)
            && let Some(Ok(())) = self.call(input.flush()).await
            && let Some(Ok(())) = self.call(input.close()).await
            && self.scenario.pods == 1
        {
            self.results.borrow_mut().confirmed.extend(acked);
        }
    }

    fn next_attempt(&self) -> u32 {
        self.results.borrow_mut().attempts += 1;
        self.results.borrow().attempts
    }

    async fn copy(
        &self,
        input: &Consumer,
        output: &Producer,
        messages: &[Message],
        acked: &mut Vec<u32>,
    ) {
        for message in messages {
            let attempt = self.next_attempt();
            let Some(Ok(_)) = self.call(copy(output, message, attempt).send()).await else {
                input.nack(message);
                continue;
            };
            self.results.borrow_mut().stored.insert(attempt);
            acked.extend(input.ack(message).ok().map(|()| number(message)));
        }
    }

    async fn copy_in_transaction(
        &self,
        client: &Client,
        input: &Consumer,
        output: &Producer,
        messages: &[Message],
    ) {
        let transaction = loop {
            if let Some(Ok(transaction)) = self.call(client.transaction(TRANSACTION_TIMEOUT)).await
            {
                break transaction;
            }
        };
        // The commit must notice any failure here.
        let attempt = self.next_attempt();
        for message in messages {
            let enqueue = copy(output, message, attempt)
                .transaction(&transaction)
                .enqueue();
            if !self.gives_up(10 * messages.len() as u32) {
                self.call(enqueue).await;
            }
        }
        if self.scenario.acks == Acks::Cumulative {
            for last in BTreeMap::from_iter(messages.iter().map(|it| (it.topic(), it))).values() {
                self.call(input.ack_cumulative_in(last, &transaction)).await;
            }
        } else {
            for message in messages {
                self.call(input.ack_in(message, &transaction)).await;
            }
        }
        let is_committed = loop {
            if self.gives_up(20) {
                return;
            }
            let result = match self.gives_up(20) {
                true => self
                    .call(transaction.abort())
                    .await
                    .map(|it| it.map(|()| false)),
                false => self.call(transaction.commit()).await.map(|result| {
                    let is_refused = result
                        .as_ref()
                        .is_err_and(|it| it.kind() == ErrorKind::NotAllowed);
                    assert!(!is_refused || !self.it.is_hulse, "{result:?}");
                    result.map(|()| true)
                }),
            };
            match result {
                Some(Ok(is_committed)) => break is_committed,
                Some(Err(error)) if error.kind() == ErrorKind::Aborted => break false,
                Some(Err(error)) if !error.is_retryable() => return,
                _ => {}
            }
        };
        let results = &mut *self.results.borrow_mut();
        match is_committed {
            true => results.stored.insert(attempt),
            false => results.aborted.insert(attempt),
        };
    }
}

fn copy<'a>(output: &'a Producer, message: &Message, attempt: u32) -> MessageBuilder<'a> {
    let copy = output
        .message(number(message).to_string())
        .key(message.key().unwrap());
    copy.property("attempt", attempt.to_string())
}

async fn ends<T>(call: impl Future<Output = T>) -> T {
    timeout(CALL_TIME_MAX, call)
        .await
        .expect("a call has not ended")
}
