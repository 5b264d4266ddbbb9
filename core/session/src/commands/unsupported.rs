//! Commands that are understood and not served yet: each is told so in the type its client waits for.

use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::interface::CloseReason;
use crate::session::{Context, Session, name_of};
use hulse_events::{BrokerError, ErrorCode};
use hulse_pulsar_wire::proto::base_command::Cmd;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: &Cmd) {
    if let Cmd::AuthResponse(_) = command {
        return reject_auth_response(session, ctx, command);
    }
    let Some(action) = action(command) else {
        return session.close(
            ctx,
            CloseReason::BrokerCommand(name_of(command.command_type())),
        );
    };
    let error = match authorize(session, action, command) {
        Err(error) => error,
        Ok(()) => {
            let text = format!(
                "{} is not served by this broker yet",
                name_of(command.command_type())
            );
            BrokerError::new(ErrorCode::NotAllowedError, text)
        }
    };
    let response = error_responses::for_command(command, error);
    session.reject(ctx, response);
}

/// An answer to a challenge that nobody gave, as Pulsar takes it.
fn reject_auth_response(session: &mut Session, ctx: &mut Context<'_>, command: &Cmd) {
    let text = "Failed to authenticate: AUTH_RESPONSE answers no challenge";
    let error = BrokerError::new(ErrorCode::AuthenticationError, text);
    let response = error_responses::for_command(command, error);
    session.reject(ctx, response);
    session.close(ctx, CloseReason::UnexpectedAuthResponse);
}

/// What a client wants with a command; `None` for commands of brokers.
fn action(command: &Cmd) -> Option<Action> {
    Some(match command {
        Cmd::NewTxn(_)
        | Cmd::AddPartitionToTxn(_)
        | Cmd::AddSubscriptionToTxn(_)
        | Cmd::EndTxn(_)
        | Cmd::EndTxnOnPartition(_)
        | Cmd::EndTxnOnSubscription(_)
        | Cmd::TcClientConnectRequest(_)
        | Cmd::WatchTcAssignments(_)
        | Cmd::WatchTcAssignmentsClose(_) => Action::Transact,
        Cmd::ScalableTopicLookup(_)
        | Cmd::ScalableTopicClose(_)
        | Cmd::ScalableTopicSubscribe(_)
        | Cmd::WatchScalableTopics(_)
        | Cmd::WatchScalableTopicsClose(_) => Action::UseScalableTopics,
        _ => return None,
    })
}

fn authorize(session: &Session, action: Action, command: &Cmd) -> Result<(), BrokerError> {
    match command {
        Cmd::WatchScalableTopics(c) => {
            session.authorize(action, Resource::Namespace(c.namespace()))
        }
        _ => session.authorize(action, Resource::Broker),
    }
}
