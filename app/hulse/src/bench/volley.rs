//! A producer that costs next to nothing: one entry, packed beforehand, is sent again and again. So a small machine has its
//! processors for the broker, and the figure is the broker's.

use super::BenchError;
use super::load::{Pace, Sending};
use super::metronome::Metronome;
use super::report::Latencies;
use crate::link::{LinkError, address_of, connect};
use bytes::{Buf, Bytes, BytesMut};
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
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

const FRAME_MAX: u32 = 5 * 1024 * 1024;

/// A producer that is open.
pub struct Volley {
    socket: TcpStream,
    inbound: BytesMut,
    entry: Bytes,
    batch: usize,
    window: u64,
}

impl Volley {
    /// Connects and opens it.
    pub async fn open(sending: &Sending) -> Result<Volley, BenchError> {
        let address = address_of(&sending.url)?;
        let socket = connect(&address).await;
        let mut volley = Volley {
            socket: socket.map_err(|reason| LinkError::Unreachable { address, reason })?,
            inbound: BytesMut::new(),
            entry: entry_of(sending),
            batch: sending.batch,
            window: sending.window as u64,
        };
        volley
            .ask(Cmd::Connect(CommandConnect {
                client_version: Some("hulse bench".to_owned()),
                protocol_version: Some(19),
                ..CommandConnect::default()
            }))
            .await?;
        // Apache Pulsar serves a topic only after somebody has asked where it is.
        volley
            .ask(Cmd::LookupTopic(CommandLookupTopic {
                topic: Some(sending.topic.clone()),
                request_id: Some(0),
                ..CommandLookupTopic::default()
            }))
            .await?;
        volley
            .ask(Cmd::Producer(CommandProducer {
                topic: Some(sending.topic.clone()),
                producer_id: Some(1),
                request_id: Some(1),
                ..CommandProducer::default()
            }))
            .await?;
        Ok(volley)
    }

    /// As fast as the window allows until then; waits for what is under way, and says how many messages were stored.
    pub async fn fire(mut self, until: Instant) -> Result<u64, BenchError> {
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

    /// An entry whenever the pace says so, whatever the broker does; from when each was to be sent to its receipt.
    pub async fn paced(mut self, pace: Pace, each: Duration) -> Result<Latencies, BenchError> {
        let no_clock = |error| BenchError::File("the client's clock".to_owned(), error);
        let began = Instant::now();
        let clock = Metronome::start(pace.interval).map_err(no_clock)?;
        let (mut sent, mut stored, count) = (0, 0, pace.within(each));
        let mut receipts = Latencies::default();
        while stored < count {
            let is_due = sent < count && pace.due(sent) <= began.elapsed();
            tokio::select! {
                biased;
                receipt = self.receipt() => {
                    receipt?;
                    receipts.add(began.elapsed().saturating_sub(pace.due(stored)));
                    stored += 1;
                }
                () = std::future::ready(()), if is_due => {
                    self.send(sent.into()).await?;
                    sent += 1;
                }
                beat = clock.beat() => beat.map_err(no_clock)?,
            }
        }
        Ok(receipts)
    }

    /// Waits for the next one. May be dropped and called again.
    async fn receipt(&mut self) -> Result<(), BenchError> {
        loop {
            match self.hear().await? {
                Cmd::SendReceipt(_) => return Ok(()),
                Cmd::Ping(_) => {}
                other => return Err(BenchError::Refused(format!("{other:?}"))),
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
        let mut frame = head.freeze().chain(self.entry.clone());
        let written = self.socket.write_all_buf(&mut frame).await;
        written.map_err(|error| BenchError::Refused(error.to_string()))
    }

    /// Asks, and takes any answer that is no refusal.
    async fn ask(&mut self, command: Cmd) -> Result<(), BenchError> {
        let mut bytes = BytesMut::new();
        encode_command(&command.into(), &mut bytes);
        let written = self.socket.write_all_buf(&mut bytes).await;
        written.map_err(|error| BenchError::Refused(error.to_string()))?;
        match self.hear().await? {
            Cmd::Connected(_) | Cmd::LookupTopicResponse(_) | Cmd::ProducerSuccess(_) => Ok(()),
            other => Err(BenchError::Refused(format!("{other:?}"))),
        }
    }

    async fn hear(&mut self) -> Result<Cmd, BenchError> {
        let refused = |text: String| BenchError::Refused(text);
        loop {
            let frame = decode_frame(&mut self.inbound, max_frame_size(FRAME_MAX));
            if let Some(frame) = frame.map_err(|error| refused(error.to_string()))? {
                let BaseCommand { cmd, .. } = frame.command;
                return cmd.ok_or_else(|| refused("an empty command".to_owned()));
            }
            let read = self.socket.read_buf(&mut self.inbound).await;
            if read.map_err(|error| refused(error.to_string()))? == 0 {
                return Err(refused("the connection broke".to_owned()));
            }
        }
    }
}

fn entry_of(sending: &Sending) -> Bytes {
    let payload: Vec<u8> = (0..sending.size).map(|at| (at * 7 % 253) as u8).collect();
    let mut batch = BatchBuilder::new();
    for _ in 0..sending.batch {
        batch.push(SingleMessageMetadata::default(), &payload);
    }
    let metadata = MessageMetadata {
        producer_name: Some("bench".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: i32::try_from(sending.batch).ok(),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &batch.finish())
}
