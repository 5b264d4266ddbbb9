//! `hulse lens`: tools that show and test the protocol. Each has a file in `lens/`.

mod explain;
mod output;
mod replay;
mod rows;
mod sql;

use clap::Subcommand;
use std::process::ExitCode;

/// The subcommands of `hulse lens`.
#[derive(Subcommand)]
pub enum LensCommand {
    /// Query a broker's messages, cursors and consumers, or a recording's frames, with SQL
    Sql(sql::Arguments),
    /// Check a recording: requests and replies, permits, checksums and acknowledgements
    Explain(explain::Arguments),
    /// Play the clients' half of a recording against a broker, and show the differences
    Replay(replay::Arguments),
}

/// Runs a subcommand.
pub fn run(command: &LensCommand) -> ExitCode {
    match command {
        LensCommand::Sql(arguments) => sql::run(arguments),
        LensCommand::Explain(arguments) => explain::run(arguments),
        LensCommand::Replay(arguments) => replay::run(arguments),
    }
}
