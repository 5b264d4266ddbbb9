//! `hulse lens`: tools that show and test the protocol. Each has a file in `lens/`.

mod check_client;
mod explain;
mod proxy;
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
    /// Relay clients to a broker, and delay, cut, corrupt, drop or refuse frames by rule
    Proxy(proxy::Arguments),
    /// Test a client library against unusual answers, redirects, reconnects and corrupt batches
    CheckClient(check_client::Arguments),
    /// Check a recording: requests and replies, permits, checksums and acknowledgements
    Explain(explain::Arguments),
    /// Play the clients' half of a recording against a broker, and show the differences
    Replay(replay::Arguments),
}

/// Runs a subcommand.
pub fn run(command: &LensCommand) -> ExitCode {
    match command {
        LensCommand::Sql(arguments) => sql::run(arguments),
        LensCommand::Proxy(arguments) => proxy::run(arguments),
        LensCommand::CheckClient(arguments) => check_client::run(arguments),
        LensCommand::Explain(arguments) => explain::run(arguments),
        LensCommand::Replay(arguments) => replay::run(arguments),
    }
}
