//! `hulse discard-orphan-ledgers`: ends the protection that follows a start on older metadata.

use crate::config::{Deployment, check};
use crate::{ConfigurationArguments, config_command, exit};
use std::process::ExitCode;

/// Runs the command. The broker must be stopped.
pub fn run(arguments: &ConfigurationArguments) -> ExitCode {
    let config = config_command::load_config(arguments, Deployment::Standalone);
    let settings = match config.and_then(|config| check(&config)) {
        Ok(checked) if checked.nats.is_some() => {
            let text = "discard-orphan-ledgers applies to a data directory, not to hulse.storage";
            return exit::with_error(exit::USAGE, &text);
        }
        Ok(checked) => checked.settings,
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    match hulse_broker::discard_orphan_ledgers(&settings) {
        Ok(true) => {
            exit::print_text("the next start deletes all messages that the metadata does not list")
        }
        Ok(false) => exit::print_text("nothing to discard: no start on older metadata is recorded"),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}
