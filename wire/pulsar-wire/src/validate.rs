//! Validation of proto2 required fields, which is the reader's responsibility.
//!
//! Every message in `proto` has a generated `validate()` that also checks nested messages. As
//! proto2 specifies, a required enum field with an unknown value counts as absent. `ServerError` is
//! exempt, because brokers add codes and an unknown code still indicates failure.

use thiserror::Error;

use crate::proto::BaseCommand;
use crate::proto::base_command::{Cmd, Type};

/// A required field is missing: the peer uses a different protocol or the data is corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("required field `{field}` of {message} is missing")]
pub struct MissingField {
    /// The message's name in the proto file.
    pub message: &'static str,
    /// The field's name in the proto file.
    pub field: &'static str,
}

/// The reason a decoded BaseCommand is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidCommand {
    /// A required field is missing. A `BaseCommand.type` of 0 counts as missing.
    #[error(transparent)]
    MissingField(#[from] MissingField),
    /// `type` is unknown to this protocol version.
    #[error("command type {0} is unknown")]
    UnknownType(i32),
    /// The command has no body.
    #[error("command of type {0:?} has no body")]
    MissingBody(Type),
    /// The body does not match `type`. If several bodies are present, the last one is used.
    #[error("command of type {announced:?} has the body of {carried:?}")]
    MismatchedBody {
        /// The value of `type`.
        announced: Type,
        /// The type of the body.
        carried: Type,
    },
}

impl BaseCommand {
    /// Creates a command with this body and the matching `type`.
    pub fn new(cmd: Cmd) -> BaseCommand {
        BaseCommand {
            r#type: cmd.command_type() as i32,
            cmd: Some(cmd),
        }
    }

    /// Returns the body if `type` is known, the body matches it, and no required field is missing.
    /// Any error is a protocol error that closes the connection.
    pub fn validate(&self) -> Result<&Cmd, InvalidCommand> {
        if self.r#type == 0 {
            return Err(MissingField {
                message: "BaseCommand",
                field: "type",
            }
            .into());
        }
        let announced =
            Type::try_from(self.r#type).map_err(|_| InvalidCommand::UnknownType(self.r#type))?;
        let cmd = self
            .cmd
            .as_ref()
            .ok_or(InvalidCommand::MissingBody(announced))?;
        let carried = cmd.command_type();
        if carried != announced {
            return Err(InvalidCommand::MismatchedBody { announced, carried });
        }
        cmd.validate()?;
        Ok(cmd)
    }
}

impl From<Cmd> for BaseCommand {
    fn from(cmd: Cmd) -> BaseCommand {
        BaseCommand::new(cmd)
    }
}

include!("generated/commands.rs");
include!("generated/validators.rs");
