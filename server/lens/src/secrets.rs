//! What proves who somebody is never gets into a transcript: transcripts are shown to others.

use bytes::Bytes;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_transcript::Endpoint;

const HIDDEN: &str = "(hidden)";

/// The command as it may be written down.
pub fn hide(command: &mut BaseCommand) {
    match &mut command.cmd {
        Some(Cmd::Connect(connect)) => {
            hide_bytes(&mut connect.auth_data);
            if let Some(data) = &mut connect.original_auth_data {
                *data = HIDDEN.to_owned();
            }
        }
        Some(Cmd::AuthChallenge(challenge)) => {
            if let Some(data) = &mut challenge.challenge {
                hide_bytes(&mut data.auth_data);
            }
        }
        Some(Cmd::AuthResponse(response)) => {
            if let Some(data) = &mut response.response {
                hide_bytes(&mut data.auth_data);
            }
        }
        _ => {}
    }
}

/// Bytes that are no frame as they may be written down: if they can hold a credential, only their number is true. That is
/// so of a command that carries one, and of whatever a client says that is no command at all, such as a web request.
pub fn hide_unread(speaker: Endpoint, bytes: &Bytes) -> Bytes {
    // Two lengths, and then a command begins with its type.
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

fn hide_bytes(data: &mut Option<Bytes>) {
    if data.as_ref().is_some_and(|data| !data.is_empty()) {
        *data = Some(Bytes::from_static(HIDDEN.as_bytes()));
    }
}
