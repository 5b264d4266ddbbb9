//! What every state machine receives with each call.

use crate::client::interface::{ClientEffect, ClientError, ClientEvent, ClientFrame};
use crate::proto::BaseCommand;
use crate::proto::base_command::Cmd;
use bytes::Bytes;
use hulse_model::{ConsumerId, Instant, Now, ProducerId};

/// The current time and the effect buffer of the connection that a call concerns.
pub struct Context<'a> {
    now: Now,
    effects: &'a mut Vec<ClientEffect>,
}

impl<'a> Context<'a> {
    /// Creates a context that appends to `effects`.
    pub fn new(now: Now, effects: &'a mut Vec<ClientEffect>) -> Context<'a> {
        Context { now, effects }
    }

    pub(crate) fn now(&self) -> Now {
        self.now
    }

    pub(crate) fn instant(&self) -> Instant {
        self.now.instant
    }

    pub(crate) fn push(&mut self, effect: ClientEffect) {
        self.effects.push(effect);
    }

    pub(crate) fn emit(&mut self, event: ClientEvent) {
        self.push(ClientEffect::Event(event));
    }

    pub(crate) fn send(&mut self, command: Cmd) {
        self.send_frame(command, None);
    }

    pub(crate) fn send_frame(&mut self, command: Cmd, payload: Option<Bytes>) {
        let command = BaseCommand::new(command);
        self.push(ClientEffect::SendFrame(ClientFrame { command, payload }));
    }

    pub(crate) fn fail_send(&mut self, producer_id: ProducerId, token: u64, error: ClientError) {
        self.emit(ClientEvent::SendFailed {
            producer_id,
            token,
            error,
        });
    }

    pub(crate) fn fail_call(&mut self, token: u64, error: ClientError) {
        let result = Err(error);
        self.emit(ClientEvent::Response { token, result });
    }

    pub(crate) fn finish_ack(
        &mut self,
        consumer_id: ConsumerId,
        token: u64,
        error: Option<ClientError>,
    ) {
        self.emit(ClientEvent::AckConfirmed {
            consumer_id,
            token,
            error,
        });
    }
}
