//! `hulse lens replay`: plays a recording against a broker and prints the differences.

use crate::connection_options::ConnectionOptions;
use crate::output::{Output, counted};
use crate::{DEFAULT_URL, exit};
use clap::Args;
use hulse_lens::recording::Recording;
use hulse_lens::replay::{Difference, ReplayError, ReplaySettings, ReplaySummary, replay};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Arguments of `hulse lens replay`.
#[derive(Args)]
#[command(
    after_help = "The replay publishes, acknowledges and unsubscribes as the clients did, so use a broker for tests.\nExits with 1 if there is a difference, and with 2 if it cannot finish."
)]
pub struct Arguments {
    /// A file written by `hulse record`, or - for stdin
    recording: PathBuf,
    /// The broker's service URL
    #[arg(long, visible_alias = "url", value_name = "URL", default_value = DEFAULT_URL)]
    to: String,
    /// How much later than in the recording a frame may arrive
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    /// Keep the recorded pauses, instead of shortening them to 100 ms
    #[arg(long)]
    real_time: bool,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Replays the recording.
pub fn run(arguments: &Arguments) -> ExitCode {
    let mut output = Output::new();
    let summary = match play(arguments, &mut output) {
        Ok(summary) => summary,
        Err(error) => {
            _ = output.finish(ExitCode::SUCCESS);
            return exit::with_error(exit::USAGE, &error);
        }
    };
    let differences = match summary.differences {
        0 => "no differences".to_owned(),
        count => counted(count, "difference"),
    };
    let ReplaySummary {
        matched, skipped, ..
    } = summary;
    let sent = counted(summary.sent, "frame");
    output.line(&format!(
        "{sent} sent, {matched} received as recorded, {skipped} skipped: {differences}"
    ));
    output.finish(u8::from(summary.differences > 0).into())
}

fn play(arguments: &Arguments, output: &mut Output) -> Result<ReplaySummary, String> {
    let (to, connection) = crate::endpoint::direct(&arguments.to, &arguments.connection)?;
    let settings = ReplaySettings {
        to,
        tls: connection.tls,
        named: connection.named,
        credentials: connection.credentials,
        timeout: Duration::from_secs(arguments.timeout.into()),
        is_real_time: arguments.real_time,
    };
    let path = arguments.recording.display();
    let mut recording =
        Recording::open(&arguments.recording).map_err(|error| format!("{path}: {error}"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
    let mut report = |difference| print(output, &difference);
    runtime
        .block_on(replay(&settings, &mut recording, &mut report))
        .map_err(|error| match error {
            ReplayError::Read(_) | ReplayError::InvalidFrame(..) => format!("{path}: {error}"),
            _ => error.to_string(),
        })
}

fn print(output: &mut Output, difference: &Difference) {
    let Difference {
        line,
        connection,
        text,
        ..
    } = difference;
    output.line(&format!("line {line}, connection {connection}: {text}"));
    for (label, command) in [
        ("recorded", &difference.recorded),
        ("replayed", &difference.replayed),
    ] {
        if let Some(command) = command {
            output.line(&format!("    {label}: {command}"));
        }
    }
}
