//! Logs the requests that the broker refuses, with the reason that the client is given.

use crate::log_limiter::LogLimiter;
use hulse_events::BrokerError;
use hulse_model::Instant;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, ServerError};
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

/// The rate limit for refusals, shared by all connections.
#[derive(Default)]
pub struct RefusalLog(Mutex<LogLimiter>);

impl RefusalLog {
    /// Logs an outgoing command if it is an error response.
    pub fn observe(&self, command: &BaseCommand, peer: SocketAddr, now: impl FnOnce() -> Instant) {
        let (what, code, reason) = match &command.cmd {
            Some(Cmd::Error(one)) => ("a request", one.error, &one.message),
            Some(Cmd::SendError(one)) => ("a message", one.error, &one.message),
            Some(Cmd::AckResponse(one)) => ("an acknowledgement", one.error, &one.message),
            Some(Cmd::LookupTopicResponse(one)) => ("a lookup", one.error, &one.message),
            Some(Cmd::PartitionMetadataResponse(one)) => ("a lookup", one.error, &one.message),
            Some(Cmd::GetOrCreateSchemaResponse(one)) => {
                ("a schema", one.error_code, &one.error_message)
            }
            // Its other errors are routine: clients ask for schemas that do not exist.
            Some(Cmd::GetSchemaResponse(one))
                if one.error_code() == ServerError::AuthorizationError =>
            {
                ("a schema", one.error_code, &one.error_message)
            }
            _ => return,
        };
        let Some(code) = code.and_then(|code| ServerError::try_from(code).ok()) else {
            return;
        };
        let reason = reason.as_deref().unwrap_or_default();
        let line = format!("refused {what} from {peer} with {code:?}: {reason}");
        self.log(std::iter::once(line), now());
    }

    /// Logs why producers, consumers or watchers were disconnected.
    pub fn log_revocations(&self, errors: &[BrokerError], peer: SocketAddr, now: Instant) {
        let line =
            |error: &BrokerError| format!("disconnected a client of {peer}: {}", error.message);
        self.log(errors.iter().map(line), now);
    }

    fn log(&self, lines: impl Iterator<Item = String>, now: Instant) {
        // A panicking log writer cannot leave the counts unusable.
        let mut limiter = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        limiter.log(now, lines, |text| tracing::info!("{text}"));
    }
}
