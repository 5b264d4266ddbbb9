//! Redacts credentials so that transcripts can be shared.

use bytes::Bytes;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_transcript::Endpoint;

const HIDDEN: &str = "(hidden)";

/// Redacts the credentials in a command.
pub fn redact(command: &mut BaseCommand) {
    match &mut command.cmd {
        Some(Cmd::Connect(connect)) => {
            redact_bytes(&mut connect.auth_data);
            if let Some(data) = &mut connect.original_auth_data {
                *data = HIDDEN.to_owned();
            }
        }
        Some(Cmd::AuthChallenge(challenge)) => {
            if let Some(data) = &mut challenge.challenge {
                redact_bytes(&mut data.auth_data);
            }
        }
        Some(Cmd::AuthResponse(response)) => {
            if let Some(data) = &mut response.response {
                redact_bytes(&mut data.auth_data);
            }
        }
        _ => {}
    }
}

/// Replaces undecodable bytes with zeros if they may contain credentials: commands that carry
/// authentication data, and any client data that is not a command, such as an HTTP request.
pub fn redact_undecoded(speaker: Endpoint, bytes: &Bytes) -> Bytes {
    // The command type follows the two length fields.
    let kind = match bytes.get(8..10) {
        Some([0x08, kind]) => Type::try_from(i32::from(*kind)).ok(),
        _ => None,
    };
    let is_secret = match kind {
        Some(kind) => matches!(
            kind,
            Type::Connect | Type::AuthChallenge | Type::AuthResponse
        ),
        None => speaker == Endpoint::Client,
    };
    match is_secret {
        true => vec![0; bytes.len()].into(),
        false => bytes.clone(),
    }
}

fn redact_bytes(data: &mut Option<Bytes>) {
    if data.as_ref().is_some_and(|data| !data.is_empty()) {
        *data = Some(Bytes::from_static(HIDDEN.as_bytes()));
    }
}

#[cfg(test)]
mod tests;
