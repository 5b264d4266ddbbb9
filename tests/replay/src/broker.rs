//! Sessions and one shard. Work passes between them as in `hulse-broker`, but one whole step at a time.

use crate::meter::{Meter, RequestSteps, Step};
use crate::stores::Stores;
use bytes::{Bytes, BytesMut};
use hulse_model::{Instant, Now, SessionId, ShardId, WallTime};
use hulse_pulsar_wire::client_frame::{ClientFrame, decode_client_frame};
use hulse_session::{
    AllowAll, OutFrame, Session, SessionEffect, SessionInput, SessionSettings, WrittenFrames,
};
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardSettings};
use hulse_topic::ProducerNameGenerator;
use std::sync::Arc;
use std::time::Duration;

pub const FRAME_BYTES_MAX: u32 = 1024 * 1024;

/// The shard's thread hands it at most this many inputs at once.
const INPUTS_PER_STEP: usize = 64;

/// A session with the bytes on their way to it and from it.
struct Connection {
    session: Session,
    inbound: BytesMut,
    requests: Vec<ClientFrame>,
    effects: Vec<SessionEffect>,
    responses: Vec<OutFrame>,
    outbound: BytesMut,
}

pub struct Broker {
    now: Now,
    /// By session id.
    connections: Vec<Connection>,
    shard: Shard,
    inputs: Vec<ShardInput>,
    outputs: ShardOutputs,
    stores: Stores,
}

impl Connection {
    fn decode(&mut self) {
        while let Some(frame) =
            decode_client_frame(&mut self.inbound, FRAME_BYTES_MAX).expect("a valid frame")
        {
            self.requests.push(frame);
        }
    }

    fn handle_requests(&mut self, now: Now, to_shard: &mut Vec<ShardInput>) {
        let mut requests = std::mem::take(&mut self.requests);
        for frame in requests.drain(..) {
            self.handle(now, SessionInput::Frame(frame), to_shard);
        }
        self.requests = requests;
    }

    fn handle(&mut self, now: Now, input: SessionInput, to_shard: &mut Vec<ShardInput>) {
        self.session.handle(now, input, &mut self.effects);
        for effect in self.effects.drain(..) {
            match effect {
                SessionEffect::SendFrame(frame) => self.responses.push(frame),
                SessionEffect::Command(command) => to_shard.push(ShardInput::Command(command)),
                SessionEffect::WakeAt(_) => {}
                other => unreachable!("no load causes {other:?}"),
            }
        }
    }

    /// Only the headers are encoded. The broker gives the kernel most entries without a copy.
    fn encode(&mut self, headers: &mut BytesMut, ends: &mut Vec<usize>) {
        for frame in &self.responses {
            let payload_length = frame.payload.as_ref().map_or(0, Bytes::len);
            frame.command.encode_header(payload_length, headers);
            ends.push(headers.len());
        }
    }

    fn write(&mut self, headers: &[u8], ends: &[usize]) {
        let mut start = 0;
        for (frame, &end) in self.responses.iter().zip(ends) {
            self.outbound.extend_from_slice(&headers[start..end]);
            self.outbound
                .extend_from_slice(frame.payload.as_deref().unwrap_or_default());
            start = end;
        }
    }

    fn report_written(&mut self, now: Now, to_shard: &mut Vec<ShardInput>) {
        let mut written = WrittenFrames::new();
        for frame in self.responses.drain(..) {
            written.add(frame.token);
        }
        self.handle(now, SessionInput::FramesWritten(written), to_shard);
    }
}

impl Broker {
    pub fn new(connections: u64) -> Broker {
        let now = Now {
            instant: Instant(1_000_000_000),
            wall: WallTime(1_800_000_000_000),
        };
        let url = "pulsar://localhost:6650".to_owned();
        let settings = Arc::new(SessionSettings::with_service_urls(url, None));
        let connect = |id| Connection {
            session: Session::new(
                SessionId(id),
                Arc::clone(&settings),
                Arc::new(AllowAll),
                format!("client:{id}"),
                now,
            ),
            inbound: BytesMut::new(),
            requests: Vec::new(),
            effects: Vec::new(),
            responses: Vec::new(),
            outbound: BytesMut::new(),
        };
        let shard = Shard::new(ShardSettings {
            shard_index: (ShardId(0), 1),
            topic: Arc::default(),
            names: Arc::new(ProducerNameGenerator::new("standalone-0", 0, 1)),
            log: hulse_topic_log::Settings::default(),
            requires_leases: false,
            cluster: "standalone".to_owned(),
            topic_policies_enabled: true,
        });
        Broker {
            now,
            connections: (0..connections).map(connect).collect(),
            shard,
            inputs: Vec::new(),
            outputs: ShardOutputs::default(),
            stores: Stores::new(),
        }
    }

    pub fn wall_time(&self) -> WallTime {
        self.now.wall
    }

    /// Where a client writes.
    pub fn inbound(&mut self, connection: u64) -> &mut BytesMut {
        &mut self.connections[connection as usize].inbound
    }

    /// Where a client reads.
    pub fn outbound(&mut self, connection: u64) -> &mut BytesMut {
        &mut self.connections[connection as usize].outbound
    }

    pub fn leftover_state(&self) -> Option<(&'static str, usize)> {
        self.shard.leftover_state()
    }

    /// Handles what the clients have written, and all that follows from it.
    pub fn serve(&mut self, meter: Meter, steps: RequestSteps) {
        for connection in &mut self.connections {
            meter.run(steps.decode, || connection.decode());
            meter.run(steps.session, || {
                connection.handle_requests(self.now, &mut self.inputs)
            });
        }
        self.settle(meter, steps.shard);
    }

    pub fn advance(&mut self, duration: Duration, meter: Meter) {
        self.now.instant = self.now.instant.after(duration);
        self.now.wall.0 += duration.as_millis() as u64;
        if self
            .outputs
            .next_deadline
            .is_some_and(|due| due <= self.now.instant)
        {
            self.inputs.push(ShardInput::Timeout);
            self.settle(meter, Step::ShardTimers);
        }
    }

    /// Runs the shard, the stores and the sessions until none has work. `first` is the step of the queued inputs.
    fn settle(&mut self, meter: Meter, first: Step) {
        let mut step = first;
        loop {
            self.run_shard(meter, step);
            while !self.outputs.ledger.is_empty() || !self.outputs.metadata.is_empty() {
                self.stores.answer(&mut self.outputs, &mut self.inputs);
                self.run_shard(meter, Step::ShardDispatch);
            }
            self.respond(meter);
            if self.inputs.is_empty() {
                return;
            }
            step = Step::ShardWritten;
        }
    }

    fn run_shard(&mut self, meter: Meter, step: Step) {
        let mut chunk = Vec::with_capacity(INPUTS_PER_STEP);
        meter.run(step, || {
            let mut waiting = self.inputs.drain(..);
            while waiting.len() > 0 {
                chunk.extend(waiting.by_ref().take(INPUTS_PER_STEP));
                self.shard.step(self.now, &mut chunk, &mut self.outputs);
            }
        });
        assert!(
            self.outputs.reports.is_empty(),
            "{:?}",
            self.outputs.reports
        );
    }

    fn respond(&mut self, meter: Meter) {
        meter.run(Step::SessionDeliver, || {
            for message in self.outputs.events.drain(..) {
                let connection = &mut self.connections[message.session.0 as usize];
                connection.handle(
                    self.now,
                    SessionInput::Event(message.event),
                    &mut self.inputs,
                );
            }
        });
        for connection in &mut self.connections {
            let frames = connection.responses.len();
            if frames == 0 {
                continue;
            }
            let mut headers = BytesMut::with_capacity(frames * 64);
            let mut ends = Vec::with_capacity(frames);
            meter.run(Step::Encode, || connection.encode(&mut headers, &mut ends));
            connection.write(&headers, &ends);
            meter.run(Step::SessionDeliver, || {
                connection.report_written(self.now, &mut self.inputs)
            });
        }
    }
}
