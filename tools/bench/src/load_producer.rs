//! A low-overhead producer that repeatedly sends one pre-encoded entry, so that the client is not
//! the bottleneck on a small machine.

use super::BenchError;
use super::clients::{ProducerConfig, Schedule};
use super::report::Latencies;
use super::ticker::Ticker;
use bytes::{Buf, Bytes, BytesMut};
use hulse_connection::{ConnectionError, auth_data, connect, is_tls, parse_service_url};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::{
    decode_frame, encode_command, encode_payload_header, max_frame_size,
};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    BaseCommand, CommandConnect, CommandLookupTopic, CommandProducer, CommandSend, MessageMetadata,
    SingleMessageMetadata,
};
use hulse_util::tls::Stream;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

const FRAME_MAX: u32 = 5 * 1024 * 1024;

/// A connected load producer.
pub struct LoadProducer {
    socket: Stream,
    inbound: BytesMut,
    entry: Bytes,
    batch: usize,
    window: u64,
}

impl LoadProducer {
    /// Connects and creates the producer.
    pub async fn open(config: &ProducerConfig) -> Result<LoadProducer, BenchError> {
        let address = parse_service_url(&config.url)?;
        let settings = crate::connect::settings();
        let auth = auth_data(&settings.credentials)
            .await
            .map_err(ConnectionError::from)?;
        let (auth_method_name, auth_data) = auth.map(|auth| (auth.method, auth.data)).unzip();
        let mut producer = LoadProducer {
            socket: connect(&address, is_tls(&config.url).then_some(&settings.tls)).await?,
            inbound: BytesMut::new(),
            entry: build_entry(config),
            batch: config.batch,
            window: config.window as u64,
        };
        producer
            .request(Cmd::Connect(CommandConnect {
                client_version: Some("hulse bench".to_owned()),
                protocol_version: Some(19),
                auth_method_name,
                auth_data,
                ..CommandConnect::default()
            }))
            .await?;
        // Apache Pulsar serves a topic only after a lookup.
        producer
            .request(Cmd::LookupTopic(CommandLookupTopic {
                topic: Some(config.topic.clone()),
                request_id: Some(0),
                ..CommandLookupTopic::default()
            }))
            .await?;
        producer
            .request(Cmd::Producer(CommandProducer {
                topic: Some(config.topic.clone()),
                producer_id: Some(1),
                request_id: Some(1),
                ..CommandProducer::default()
            }))
            .await?;
        Ok(producer)
    }

    /// Sends as fast as the window allows until the deadline and waits for outstanding receipts.
    /// Returns the number of messages stored.
    pub async fn send_unthrottled(mut self, until: Instant) -> Result<u64, BenchError> {
        let (mut sent, mut stored) = (0, 0);
        loop {
            while sent - stored < self.window && Instant::now() < until {
                self.send(sent).await?;
                sent += 1;
            }
            if stored == sent {
                return Ok(stored * self.batch as u64);
            }
            self.receipt().await?;
            stored += 1;
        }
    }

    /// Sends on a fixed schedule (open loop). Latency runs from the scheduled time to the receipt.
    pub async fn send_paced(
        mut self,
        schedule: Schedule,
        duration: Duration,
    ) -> Result<Latencies, BenchError> {
        let timer_error = |error| BenchError::File("client timer".to_owned(), error);
        let started = Instant::now();
        let clock = Ticker::start(schedule.interval).map_err(timer_error)?;
        let (mut sent, mut stored, count) = (0, 0, schedule.count_within(duration));
        let mut receipts = Latencies::default();
        while stored < count {
            let is_due = sent < count && schedule.due(sent) <= started.elapsed();
            tokio::select! {
                biased;
                receipt = self.receipt() => {
                    receipt?;
                    receipts.add(started.elapsed().saturating_sub(schedule.due(stored)));
                    stored += 1;
                }
                () = std::future::ready(()), if is_due => {
                    self.send(sent.into()).await?;
                    sent += 1;
                }
                tick = clock.tick() => tick.map_err(timer_error)?,
            }
        }
        Ok(receipts)
    }

    /// Waits for the next receipt. Cancel safe.
    async fn receipt(&mut self) -> Result<(), BenchError> {
        loop {
            match self.receive().await? {
                Cmd::SendReceipt(_) => return Ok(()),
                Cmd::Ping(_) => {}
                other => return Err(BenchError::Rejected(format!("{other:?}"))),
            }
        }
    }

    async fn send(&mut self, sequence_id: u64) -> Result<(), BenchError> {
        let command = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(sequence_id),
            num_messages: i32::try_from(self.batch).ok(),
            ..CommandSend::default()
        };
        let mut head = BytesMut::new();
        encode_payload_header(&Cmd::Send(command).into(), self.entry.len(), &mut head);
        self.write(head.freeze().chain(self.entry.clone())).await
    }

    async fn write(&mut self, mut bytes: impl Buf) -> Result<(), BenchError> {
        let failed = |error: std::io::Error| BenchError::Rejected(error.to_string());
        self.socket
            .write_all_buf(&mut bytes)
            .await
            .map_err(failed)?;
        self.socket.flush().await.map_err(failed)
    }

    /// Sends a command and accepts any success response.
    async fn request(&mut self, command: Cmd) -> Result<(), BenchError> {
        let mut bytes = BytesMut::new();
        encode_command(&command.into(), &mut bytes);
        self.write(bytes).await?;
        match self.receive().await? {
            Cmd::Connected(_) | Cmd::LookupTopicResponse(_) | Cmd::ProducerSuccess(_) => Ok(()),
            other => Err(BenchError::Rejected(format!("{other:?}"))),
        }
    }

    async fn receive(&mut self) -> Result<Cmd, BenchError> {
        let rejected = |text: String| BenchError::Rejected(text);
        loop {
            let frame = decode_frame(&mut self.inbound, max_frame_size(FRAME_MAX));
            if let Some(frame) = frame.map_err(|error| rejected(error.to_string()))? {
                let BaseCommand { cmd, .. } = frame.command;
                return cmd.ok_or_else(|| rejected("an empty command".to_owned()));
            }
            let read = self.socket.read_buf(&mut self.inbound).await;
            if read.map_err(|error| rejected(error.to_string()))? == 0 {
                return Err(rejected("connection lost".to_owned()));
            }
        }
    }
}

fn build_entry(config: &ProducerConfig) -> Bytes {
    let payload: Vec<u8> = (0..config.size).map(|at| (at * 7 % 253) as u8).collect();
    let mut batch = BatchBuilder::new();
    for _ in 0..config.batch {
        batch.push(SingleMessageMetadata::default(), &payload);
    }
    let metadata = MessageMetadata {
        producer_name: Some("bench".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: i32::try_from(config.batch).ok(),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &batch.finish())
}
