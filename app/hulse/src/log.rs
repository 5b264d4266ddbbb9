//! Logging to stderr as text or JSON. Each event is one line, with control characters escaped.

mod queue;

use crate::escape::{escape, is_unsafe};
use clap::{Args, ValueEnum};
use queue::Queue;
use serde_json::json;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use std::time::Duration;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

/// How long a flush waits for a blocked stderr.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

static STDERR: Queue = Queue::new();

static FORMAT: OnceLock<Format> = OnceLock::new();

/// The logging options of all commands.
#[derive(Args)]
#[command(next_help_heading = "Logging")]
pub struct LogArguments {
    /// The least severe level to log [default: $RUST_LOG, $PULSAR_LOG_LEVEL or info]
    #[arg(long, global = true, value_name = "LEVEL", ignore_case = true, value_parser = LEVELS)]
    log_level: Option<String>,
    /// The format of the log on stderr
    #[arg(long, global = true, value_name = "FORMAT", ignore_case = true, value_enum, default_value_t = Format::Text)]
    log_format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Text,
    Json,
}

/// Starts logging. With `is_for_people`, text is in plain sentences unless a level below `info` is on.
/// With `is_quiet`, the default level is `warn`.
pub fn start(arguments: &LogArguments, is_for_people: bool, is_quiet: bool) {
    STDERR.start_writer();
    let filter = filter(arguments, is_quiet);
    let is_plain = is_for_people && filter.max_level_hint().is_some_and(|it| it <= Level::INFO);
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| QueueWriter)
        // Lines are lost on a full disk or a closed pipe. Reporting that on stderr would panic.
        .log_internal_errors(false);
    let fields = debug_fn(|out, field, value| {
        let value = escape(&format!("{value:?}"));
        match field.name() {
            "message" => out.write_str(&value),
            name => write!(out, "{name}={value}"),
        }
    });
    match FORMAT.get_or_init(|| arguments.log_format) {
        Format::Text if is_plain => subscriber
            .fmt_fields(fields.delimited(" "))
            .event_format(Sentence)
            .finish()
            .init(),
        Format::Text => subscriber
            .with_ansi(io::stderr().is_terminal())
            .fmt_fields(fields.delimited(" "))
            .finish()
            .with(filter_fn(is_free_of_secrets))
            .init(),
        Format::Json => subscriber
            .json()
            .flatten_event(true)
            .finish()
            .with(filter_fn(is_free_of_secrets))
            .init(),
    }
}

/// An event in the form of a command's errors.
struct Sentence;

impl<S, N> FormatEvent<S, N> for Sentence
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let is_warning = *event.metadata().level() == Level::WARN;
        out.write_str(if is_warning {
            "hulse: warning: "
        } else {
            "hulse: "
        })?;
        context.format_fields(out.by_ref(), event)?;
        writeln!(out)
    }
}

/// Whatever the level is set to, the NATS client must not log its traffic, which has the password.
fn is_free_of_secrets(event: &tracing::Metadata<'_>) -> bool {
    *event.level() <= Level::WARN || !event.target().starts_with("async_nats")
}

fn filter(arguments: &LogArguments, is_quiet: bool) -> EnvFilter {
    // Many scripts unset a variable by making it empty.
    let variable =
        |name| Some(std::env::var(name).ok()?.trim().to_owned()).filter(|it| !it.is_empty());
    // `EnvFilter` would take Log4j's other level names for module names, and log nothing.
    let is_level = |level: &String| LEVELS.contains(&level.to_lowercase().as_str());
    (arguments.log_level.clone())
        .or_else(|| variable(EnvFilter::DEFAULT_ENV))
        .or_else(|| variable("PULSAR_LOG_LEVEL").filter(is_level))
        .or_else(|| is_quiet.then(|| "warn".to_owned()))
        .and_then(|directives| EnvFilter::try_new(directives).ok())
        .unwrap_or_else(|| EnvFilter::new("info,zookeeper_client=warn,object_store=warn"))
}

/// Prints a line to stderr at any log level, after the queued log lines.
pub fn print_line(level: Level, text: &str) {
    STDERR.push(format_line(level, text).as_bytes());
}

/// Waits until the queue is written, for at most `FLUSH_TIMEOUT`.
pub fn flush() {
    STDERR.flush(FLUSH_TIMEOUT);
}

fn is_json() -> bool {
    FORMAT.get() == Some(&Format::Json)
}

/// Formats a line that does not come from `tracing`.
fn format_line(level: Level, text: &str) -> String {
    if !is_json() {
        return escape(text) + "\n";
    }
    let mut timestamp = String::new();
    // Writing to a `String` cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    let line = json!({"timestamp": timestamp, "level": level.as_str(), "message": text, "target": "hulse"});
    escape_json(&format!("{line}\n"))
}

/// Escapes the unsafe characters that JSON allows in strings.
fn escape_json(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    for character in line.chars() {
        match character != '\n' && is_unsafe(character) {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => escaped.push(character),
        }
    }
    escaped
}

/// Queues log output. Each write is one whole line.
struct QueueWriter;

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match is_json() {
            true => STDERR.push(escape_json(&String::from_utf8_lossy(line)).as_bytes()),
            false => STDERR.push(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
