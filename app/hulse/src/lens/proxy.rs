//! `hulse lens proxy`: relays clients to a broker and injects faults by rule.

use crate::connection_options::ConnectionOptions;
use crate::{DEFAULT_URL, exit, log, record};
use clap::Args;
use hulse_lens::faults::Faults;
use hulse_lens::{RecordError, RecordSettings, Recorder};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use tracing::Level;

const RULE_FILE_BYTES_MAX: usize = 1024 * 1024;

/// Arguments of `hulse lens proxy`.
#[derive(Args)]
pub struct Arguments {
    /// The address to accept clients on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6660")]
    listen: String,
    /// The broker's service URL
    #[arg(long, value_name = "URL", default_value = DEFAULT_URL)]
    to: String,
    /// Rules, one per line, such as "cut SEND every=100" or "delay MESSAGE time=200ms"
    #[arg(long, value_name = "FILE")]
    faults: Option<PathBuf>,
    /// The seed for rules with a probability
    #[arg(long, value_name = "N", default_value_t = 1, requires = "faults")]
    seed: u64,
    /// Also record what clients send and receive; the file must not exist
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Relays until it is interrupted.
pub fn run(arguments: &Arguments) -> ExitCode {
    let faults = arguments
        .faults
        .as_deref()
        .map(|path| read_rules(path, arguments.seed));
    let faults = match faults.transpose() {
        Ok(faults) => Arc::new(faults.unwrap_or_default()),
        Err(errors) => return exit::with_errors(exit::USAGE, &errors),
    };
    let (to, connection) = match crate::endpoint::direct(&arguments.to, &arguments.connection) {
        Ok(found) => found,
        Err(error) => return exit::with_error(exit::USAGE, &error),
    };
    let settings = RecordSettings {
        listen: arguments.listen.clone(),
        to,
        tls: connection.tls,
        credentials: connection.credentials,
        named: connection.named,
    };
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return exit::with_error(exit::FAILED, &format!("cannot start: {error}")),
    };
    match runtime.block_on(relay(&settings, arguments.file.as_deref(), faults)) {
        Ok(code) => code,
        Err(error @ RecordError::BadUrl(_)) => exit::with_error(exit::USAGE, &error),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

fn read_rules(path: &Path, seed: u64) -> Result<Faults, Vec<String>> {
    let name = path.display();
    let text = hulse_util::text_file::read(path);
    let text = text.map_err(|error| vec![format!("cannot read {name}: {error}")])?;
    if text.len() > RULE_FILE_BYTES_MAX {
        return Err(vec![format!(
            "cannot read {name}: a rule file can have at most 1 MiB"
        )]);
    }
    let faults = Faults::parse(&text, seed);
    faults.map_err(|errors| {
        errors
            .iter()
            .map(|error| format!("{name}, {error}"))
            .collect()
    })
}

async fn relay(
    settings: &RecordSettings,
    file: Option<&Path>,
    faults: Arc<Faults>,
) -> Result<ExitCode, RecordError> {
    let proxy = Recorder::bind(settings)
        .await?
        .with_faults(Arc::clone(&faults));
    let transcript = match file.map(record::create).transpose() {
        Ok(transcript) => transcript,
        Err(error) => return Ok(exit::with_error(exit::FAILED, &error)),
    };
    // A script may send a signal as soon as it reads the line below.
    let stop = record::shutdown_signal()?;
    let (url, to) = (proxy.url(), &settings.to);
    log::print_line(
        Level::INFO,
        &format!("Relaying clients of {url} to {to}; press Ctrl-C to stop."),
    );
    match transcript {
        Some(transcript) => _ = proxy.run(transcript, stop).await?,
        None => proxy.relay(stop).await,
    }
    for rule in faults.usage() {
        let text = format!(
            "Line {} ({}): applied to {} of {} matching frames.",
            rule.line, rule.text, rule.applied, rule.matched
        );
        log::print_line(Level::INFO, &text);
    }
    Ok(ExitCode::SUCCESS)
}
