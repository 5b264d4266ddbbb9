//! `hulse lens`: tools that show and test the protocol. Each has a file in `lens/`.

mod explain;
mod output;

use clap::Subcommand;
use std::process::ExitCode;

/// The subcommands of `hulse lens`.
#[derive(Subcommand)]
pub enum LensCommand {
    /// Check a recording: requests and replies, permits, checksums and acknowledgements
    Explain(explain::Arguments),
}

/// Runs a subcommand.
pub fn run(command: &LensCommand) -> ExitCode {
    match command {
        LensCommand::Explain(arguments) => explain::run(arguments),
    }
}
