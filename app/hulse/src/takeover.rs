//! `hulse takeover`: converts a stopped Apache Pulsar cluster for Hulse's brokers, and back.

use crate::config::{self, ConfigError, Deployment, RawConfig, ValidConfig};
use crate::output::{Output, counted};
use crate::stores::MetadataStores;
use crate::{config_command, exit, log, server};
use clap::{Args, Subcommand};
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_model::NamespaceName;
use hulse_takeover::{
    Command, Event, Finding, FindingKind, LedgerStores, Settings, Summary, Takeover,
};
use serde_json::json;
use std::cell::RefCell;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tracing::Level;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Arguments of `hulse takeover`.
#[derive(Args)]
pub struct TakeoverArguments {
    #[command(subcommand)]
    command: TakeoverCommand,
    /// The brokers' configuration file, such as broker.conf [default: $PULSAR_BROKER_CONF]
    #[arg(short, long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting from the file or the environment (`PULSAR_PREFIX_KEY`); may be repeated
    #[arg(long = "set", global = true, value_name = "KEY=VALUE")]
    sets: Vec<String>,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum TakeoverCommand {
    /// Report what prevents the next conversion, what Hulse would not enforce or would delete, and the
    /// expected time. Only reads, so brokers may run
    Check,
    /// Convert a cluster whose Apache Pulsar brokers are stopped. Repeat it after a failure
    Run,
    /// Restore the state of before an unfinished conversion, or of before a takeover that no broker has used
    Undo,
    /// Convert a cluster whose Hulse brokers are stopped for Apache Pulsar's. Repeat it after a failure
    HandBack,
    /// Let the brokers delete inherited data again, and delete what the conversions have left over
    Finish {
        /// Only let them delete in this namespace. Can be repeated
        #[arg(long, value_name = "TENANT/NAMESPACE", value_parser = NamespaceName::parse)]
        namespace: Vec<NamespaceName>,
    },
}

/// Prints findings as they come, and progress now and then.
struct Printer {
    output: Output,
    is_json: bool,
    findings: u64,
    progress: Option<(&'static str, Instant)>,
}

impl Printer {
    fn on_event(&mut self, event: Event) {
        match event {
            Event::Finding(finding) => self.finding(&finding),
            Event::Progress { step, done } => {
                if self
                    .progress
                    .is_none_or(|(last, at)| last != step || at.elapsed() >= PROGRESS_INTERVAL)
                {
                    self.progress = Some((step, Instant::now()));
                    log::print_line(Level::INFO, &format!("{step} so far: {done}"));
                }
            }
        }
    }

    fn finding(&mut self, finding: &Finding) {
        let kind = match finding.kind {
            FindingKind::Refusal => "refused",
            FindingKind::Unenforced => "not enforced",
            FindingKind::Deletion => "would delete",
            FindingKind::Warning => "warning",
        };
        match self.is_json {
            true => self.output.json(&format!(
                "{}{}",
                if self.findings == 0 {
                    "{\"findings\": [ "
                } else {
                    ", "
                },
                json!(finding)
            )),
            false => self
                .output
                .line(&format!("{kind}: {}: {}", finding.subject, finding.text)),
        }
        self.findings += 1;
        self.output.flush();
    }

    fn of_configuration(&mut self, kind: FindingKind, text: impl ToString) {
        self.finding(&Finding {
            kind,
            subject: "the configuration".to_owned(),
            text: text.to_string(),
        });
    }

    fn end(mut self, result: &Result<Summary, Box<dyn Error>>) -> ExitCode {
        log::flush();
        if self.is_json {
            let mut fields = result.as_ref().map_or_else(
                |error| json!({"error": format!("{error:#}")}),
                |it| json!(it),
            );
            fields["success"] = result.as_ref().is_ok_and(|it| it.refusals == 0).into();
            let start = if self.findings == 0 {
                "{\"findings\": ["
            } else {
                ""
            };
            self.output
                .json(&format!("{start}], {}", &fields.to_string()[1..]));
        } else if let Ok(summary) = result {
            if summary.topics > 0 && summary.refusals == 0 {
                self.output.line(&format!(
                    "{}, {}",
                    counted(summary.topics, "topic"),
                    counted(summary.subscriptions, "subscription")
                ));
            }
            self.output.line(&summary.text);
        }
        self.output.flush();
        self.output.finish(match result {
            Ok(summary) if summary.refusals == 0 => ExitCode::SUCCESS,
            Ok(_) => ExitCode::from(exit::FAILED),
            Err(error) => exit::with_error(exit::FAILED, &format!("{error:#}")),
        })
    }
}

/// Runs the command.
pub fn run(arguments: &TakeoverArguments) -> ExitCode {
    let command = match arguments.command {
        TakeoverCommand::Check => Command::Check,
        TakeoverCommand::Run => Command::Run,
        TakeoverCommand::Undo => Command::Undo,
        TakeoverCommand::HandBack => Command::HandBack,
        TakeoverCommand::Finish { .. } => Command::Finish,
    };
    let namespaces = match &arguments.command {
        TakeoverCommand::Finish { namespace } => namespace.as_slice(),
        _ => &[],
    };
    let raw = config_command::read_layers(
        arguments.config.as_deref(),
        &arguments.sets,
        Deployment::Cluster,
    );
    let (config, unsupported) = match raw.and_then(validate) {
        Ok(found) => found,
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    let mut printer = Printer {
        output: Output::new(),
        is_json: arguments.json,
        findings: 0,
        progress: None,
    };
    // The other commands do not lead to a broker of Hulse with this configuration.
    let is_towards_hulse = matches!(command, Command::Check | Command::Run);
    let refusals = Vec::from_iter(unsupported.iter().filter(|_| is_towards_hulse));
    refusals
        .iter()
        .for_each(|it| printer.of_configuration(FindingKind::Refusal, it));
    for warning in config.warnings.iter().filter(|_| is_towards_hulse) {
        printer.of_configuration(FindingKind::Unenforced, warning);
    }
    let printer = Rc::new(RefCell::new(Some(printer)));
    let shared = Rc::clone(&printer);
    let on_event = Box::new(move |event| {
        shared
            .borrow_mut()
            .iter_mut()
            .zip([event])
            .for_each(|(it, event)| it.on_event(event))
    });
    let command = if refusals.is_empty() {
        command
    } else {
        Command::Check
    };
    let runtime = server::runtime().map_err(Into::into);
    let mut result = runtime
        .and_then(|runtime| runtime.block_on(execute(command, namespaces, config, on_event)));
    if let (Ok(summary), count @ 1..) = (&mut result, refusals.len()) {
        summary.refusals += count as u64;
        "refused; nothing was changed".clone_into(&mut summary.text);
    }
    printer
        .take()
        .map_or(ExitCode::FAILURE, |it| it.end(&result))
}

/// The configuration without the settings that Hulse refuses, and those.
fn validate(mut raw: RawConfig) -> Result<(ValidConfig, Vec<ConfigError>), config::ConfigErrors> {
    let mut unsupported = Vec::new();
    for error in config::check(&raw).err().into_iter().flat_map(|it| it.0) {
        if let ConfigError::Unsupported { key, .. }
        | ConfigError::BadValue {
            key: key @ "entryFilterNames",
            ..
        } = &error
        {
            raw.remove(key);
            unsupported.push(error);
        }
    }
    let mut checked = config::check(&raw)?;
    checked.settings.configuration = config::values(&raw);
    checked.settings.dynamic = config::dynamic_parser(Deployment::Cluster);
    Ok((checked, unsupported))
}

/// `namespaces` limit [`Command::Finish`].
async fn execute(
    command: Command,
    namespaces: &[NamespaceName],
    config: ValidConfig,
    on_event: Box<dyn FnMut(Event)>,
) -> Result<Summary, Box<dyn Error>> {
    let stores = MetadataStores::connect(&config.stores).await?;
    let result = async {
        let mut client = config.stores.bookkeeper;
        hulse_cluster_operations::broker::fit_messages(&mut client, &config.settings);
        let ledgers = LedgerStores::start(
            &stores.bookkeeper(),
            &client,
            config.stores.bookie_tls.settings().as_ref(),
        )
        .await?;
        let settings = Settings {
            broker: config.settings,
            client,
            has_effect: hulse_admin::has_effect,
        };
        let takeover = Takeover::new(
            [stores.pulsar(), stores.bookkeeper()],
            ledgers,
            settings,
            on_event,
        )
        .await?;
        if namespaces.is_empty() {
            takeover.execute(command).await
        } else {
            takeover.finish_namespaces(namespaces).await
        }
    };
    let result = result.await;
    stores.close().await;
    result.map_err(|error| format!("{error:#}").into())
}
