//! Commands that are recognized but not supported yet. Each is rejected with the response type that
//! its client expects.

use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::interface::CloseReason;
use crate::session::{Context, Session, name_of};
use hulse_events::{BrokerError, ErrorCode};
use hulse_pulsar_wire::proto::base_command::Cmd;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: &Cmd) {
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
                "{} is not supported by this broker yet",
                name_of(command.command_type())
            );
            BrokerError::new(ErrorCode::NotAllowedError, text)
        }
    };
    let response = error_responses::for_command(command, error);
    session.reject(ctx, response);
}

/// The action to authorize, or `None` for commands that only brokers send.
fn action(command: &Cmd) -> Option<Action> {
    Some(match command {
        Cmd::EndTxnOnPartition(_)
        | Cmd::EndTxnOnSubscription(_)
        | Cmd::WatchTcAssignments(_)
        | Cmd::WatchTcAssignmentsClose(_) => Action::Transact,
        Cmd::WatchScalableTopics(_) | Cmd::WatchScalableTopicsClose(_) => Action::UseScalableTopics,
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
