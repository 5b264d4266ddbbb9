//! A producer of the application, in any library.

use super::application::{MAX_MESSAGE_SIZE, ProducerOptions, SCHEMAS};
use super::library::{Call, Client, Outgoing};
use super::record::{Digest, Event, TransactionId};
use super::run::Run;
use super::transaction;
use anyhow::{Error, Result};
use fastrand::Rng;
use std::time::Duration;

const KEYS: u8 = 6;
const ABORT_PERCENT: u32 = 25;
const RESTART_PERCENT: u32 = 15;
/// The share of a chunking producer's messages that need chunks.
const LARGE_PERCENT: u32 = 90;
/// The pauses between bursts let faults meet consumers that are at work.
const PAUSE_MAX_MS: u64 = 80;

pub struct Producer<'a> {
    run: &'a Run<'a>,
    number: usize,
    options: &'a ProducerOptions,
    client: Client,
    rng: Rng,
}

impl<'a> Producer<'a> {
    pub fn start(run: &'a Run<'a>, number: usize, rng: Rng) -> Result<Producer<'a>> {
        let options = &run.application.producers[number];
        let client = run.connect(options.library, options.has_transactions)?;
        let mut producer = Producer {
            run,
            number,
            options,
            client,
            rng,
        };
        producer.create()?;
        Ok(producer)
    }

    pub fn work(mut self) -> Result<()> {
        for &count in &self.options.bursts {
            if self.options.has_transactions {
                let id = transaction::begin(self.run, &mut self.client)?;
                let aborts = self.rng.u32(..100) < ABORT_PERCENT;
                let is_confirmed = self.send(count, Some(id))?;
                transaction::end(self.run, &mut self.client, id, is_confirmed && !aborts)?;
            } else {
                self.send(count, None)?;
            }
            if self.options.restarts && self.rng.u32(..100) < RESTART_PERCENT {
                self.run.attempt(&mut self.client, &Call::CloseProducer)?;
                self.client = self
                    .run
                    .connect(self.options.library, self.options.has_transactions)?;
                self.create()?;
            }
            std::thread::sleep(Duration::from_millis(self.rng.u64(..PAUSE_MAX_MS)));
        }
        self.run
            .attempt(&mut self.client, &Call::CloseProducer)
            .map(drop)
    }

    fn create(&mut self) -> Result<()> {
        let call = Call::CreateProducer {
            topic: &self.run.namespace.topic(),
            schema: self.options.schema.map(|version| SCHEMAS[version]),
            options: self.options,
        };
        self.run.insist(&mut self.client, &call)
    }

    /// Returns whether all messages are confirmed.
    fn send(&mut self, count: usize, transaction: Option<TransactionId>) -> Result<bool> {
        let mut numbers = Vec::new();
        let mut messages = Vec::new();
        for _ in 0..count {
            let (key, payload) = (self.key().to_string(), self.payload());
            let content = Digest::new(&key, payload.as_bytes());
            let number = self
                .run
                .recorder
                .add_send(self.number, content, transaction);
            numbers.push(number);
            messages.push(Outgoing {
                number: number.to_string(),
                key,
                payload,
            });
        }
        let answer = self.client.call(&Call::Send {
            messages: &messages,
        })?;
        let errors: Vec<Option<String>> = answer.map_err(Error::msg)?;
        let is_confirmed = errors.iter().all(Option::is_none);
        for (message, error) in numbers.into_iter().zip(errors) {
            self.run.recorder.add(Event::SendResult { message, error });
        }
        Ok(is_confirmed)
    }

    fn key(&mut self) -> u8 {
        if self.options.has_one_key {
            self.number as u8 % KEYS
        } else {
            self.rng.u8(..KEYS)
        }
    }

    /// Random text, so that a large message still needs chunks when it is compressed.
    fn payload(&mut self) -> String {
        let length = if self.options.has_chunking && self.rng.u32(..100) < LARGE_PERCENT {
            self.rng
                .usize(3 * MAX_MESSAGE_SIZE / 2..3 * MAX_MESSAGE_SIZE)
        } else {
            self.rng.usize(..300)
        };
        let text: String = (0..length).map(|_| self.rng.alphanumeric()).collect();
        match self.options.schema {
            Some(0) => format!(r#"{{"shop":7,"text":"{text}"}}"#),
            _ => format!(r#"{{"text":"{text}"}}"#),
        }
    }
}
