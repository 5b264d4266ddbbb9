//! Applies the rules to the frames of one connection.

use super::refusal::refusal;
use super::topics::Topics;
use super::{Action, Faults};
use crate::frames::Chunk;
use crate::relay::encode_frame;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::Type;
use hulse_transcript::Endpoint;
use std::sync::{Mutex, PoisonError};
use tokio::sync::mpsc;

/// Maximum refusals that wait to be written. Beyond it the client is not read.
const REFUSALS_MAX: usize = 64;

pub struct Injector<'a> {
    faults: &'a Faults,
    topics: Mutex<Topics>,
    refusals: mpsc::Sender<Chunk>,
    queued_refusals: tokio::sync::Mutex<mpsc::Receiver<Chunk>>,
}

impl Injector<'_> {
    pub fn new(faults: &Faults) -> Injector<'_> {
        let (refusals, queued_refusals) = mpsc::channel(REFUSALS_MAX);
        Injector {
            faults,
            topics: Mutex::default(),
            refusals,
            queued_refusals: queued_refusals.into(),
        }
    }

    /// Whether `select` must see commands of this type.
    pub fn inspects(&self, kind: Type) -> bool {
        self.faults.inspects(kind)
    }

    pub fn select(&self, speaker: Endpoint, chunk: &Chunk) -> Option<Action> {
        let Chunk::Frame(frame, _) = chunk else {
            return None;
        };
        let command = frame.command.cmd.as_ref()?;
        let topic = self.faults.has_topics().then(|| {
            let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
            topics.observe(command)
        });
        self.faults
            .select(speaker, command.command_type(), topic.flatten().as_deref())
    }

    /// Queues a response for the direction towards the client.
    pub async fn refuse(&self, refusal: Chunk) {
        // `self` owns the receiver, so this cannot fail.
        let _ = self.refusals.send(refusal).await;
    }

    /// Cancel safe.
    pub async fn next_refusal(&self) -> Chunk {
        match self.queued_refusals.lock().await.recv().await {
            Some(refusal) => refusal,
            None => std::future::pending().await,
        }
    }
}

/// The proxy's own response, if the action refuses the request.
pub fn refusal_of(action: Option<Action>, request: &Chunk) -> Option<Chunk> {
    let (Some(Action::Refuse(error)), Chunk::Frame(request, _)) = (action, request) else {
        return None;
    };
    let message = "refused by a fault rule";
    let frame = Box::new(Frame {
        command: BaseCommand::new(refusal(request.command.cmd.as_ref()?, error, message)?),
        payload: None,
    });
    let bytes = encode_frame(&frame);
    Some(Chunk::Frame(frame, bytes))
}

/// The bytes of the chunk that are forwarded.
pub fn apply(action: Option<Action>, chunk: &Chunk) -> Bytes {
    let (frame, bytes) = match chunk {
        Chunk::Frame(frame, bytes) => (frame, bytes),
        Chunk::Bytes(bytes) => return bytes.clone(),
    };
    match action {
        None | Some(Action::Delay(_)) => bytes.clone(),
        Some(Action::Drop | Action::Refuse(_)) => Bytes::new(),
        Some(Action::Cut(length)) => bytes.slice(..length.min(bytes.len())),
        Some(Action::Corrupt) => {
            let mut bytes = BytesMut::from(bytes.as_ref());
            match (&frame.payload, &mut *bytes) {
                (Some(_), [.., last]) => *last ^= 1,
                // The command follows the two length fields. Protobuf has no wire type 7.
                (None, [_, _, _, _, _, _, _, _, tag, ..]) => *tag |= 7,
                _ => {}
            }
            bytes.freeze()
        }
    }
}
