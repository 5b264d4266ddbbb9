//! `--trace`: the servers' logs and what clients, operators and faults do, on standard error.
//! Tracing does not change a run.

use crate::{discards, failed_saves};
use std::fmt::{Arguments, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

macro_rules! trace {
    ($($argument:tt)*) => {
        if $crate::trace::is_enabled() {
            $crate::trace::print(format_args!($($argument)*))
        }
    };
}

/// Starts to read the servers' logs. Without a trace, only the lines about discards are kept.
pub fn read_logs(is_traced: bool) {
    IS_ENABLED.store(is_traced, Ordering::Relaxed);
    // It fails only if it is called twice.
    let _ = tracing::subscriber::set_global_default(Logs);
}

pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

pub fn print(text: Arguments<'_>) {
    let line = format!("{:10.6} {text}\n", hulse_sim_os::elapsed().as_secs_f64());
    if std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).is_err() {
        // Its reader, such as `head`, has seen enough.
        std::process::exit(0);
    }
}

/// Unlike the usual subscribers, it uses no random numbers.
struct Logs;

impl Subscriber for Logs {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        if !is_enabled() {
            return discards::is_discard(metadata) || failed_saves::is_warning(metadata);
        }
        metadata.is_event()
            && metadata.target().starts_with("hulse")
            && *metadata.level() <= Level::DEBUG
    }

    fn event(&self, event: &Event<'_>) {
        if discards::is_discard(event.metadata()) {
            discards::record(event);
        } else if failed_saves::is_warning(event.metadata()) {
            failed_saves::record(event);
        }
        if !is_enabled() {
            return;
        }
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        let host = hulse_sim_os::Process::current().host();
        print(format_args!("[{host}] {}{text}", event.metadata().level()));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
