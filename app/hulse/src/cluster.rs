//! `hulse cluster`: the set-up of a cluster, and operations on its metadata store. They need no running broker.

mod generate;

use crate::config::bookie::{self as config, BookieConfig};
use crate::config::{ConfigErrors, Origin, StoreSettings};
use crate::stores::MetadataStores;
use crate::{exit, log, server};
use clap::{Args, Subcommand};
use hulse_auto_recovery::decommission::{self, Progress};
use hulse_auto_recovery::{Store, marks, rebuild, switches};
use hulse_broker::initialize_bookkeeper;
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_cluster_operations::{Report, check, hold, restore, status};
use hulse_metadata_store::Expect;
use hulse_model::NamespaceName;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tracing::Level;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Arguments of `hulse cluster`.
#[derive(Args)]
pub struct ClusterArguments {
    #[command(subcommand)]
    command: Command,
    /// The brokers' metadata store: zk:HOST:PORT or etcd:http://HOST:PORT. Also the bookies',
    /// unless metadataServiceUri or zkServers is set
    #[arg(long, global = true, value_name = "URL")]
    metadata_store: Option<String>,
    /// A bookie's configuration file [default: $PULSAR_BOOKKEEPER_CONF]
    #[arg(short, long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a bookie's setting from the file or the environment; may be repeated
    #[arg(long = "set", global = true, value_name = "KEY=VALUE")]
    sets: Vec<String>,
}

#[derive(Subcommand)]
enum Command {
    /// Write the settings, certificates, credentials and systemd units for three or more machines. Run it
    /// again to add a machine or to renew the certificates
    Generate(generate::GenerateArguments),
    #[command(flatten)]
    OnStore(ClusterCommand),
}

#[derive(Subcommand)]
enum ClusterCommand {
    /// Show the brokers, the bookies, the under-replicated ledgers, the single losses that would
    /// stop writes or lose data, and any problems
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Also count each bookie's ledgers, which reads the metadata of all ledgers
        #[arg(long)]
        ledgers: bool,
    },
    /// Read every copy of every entry, and find missing and orphaned ledgers. Exits with 1 if
    /// anything is damaged or missing
    Check {
        /// Restore damaged and missing copies from intact ones
        #[arg(long)]
        repair: bool,
        /// The most bytes to read in a second, or 0 for no limit [default: replicationRateByBytes]
        #[arg(long, value_name = "BYTES")]
        rate: Option<u64>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print the id of the BookKeeper cluster. Exits with 1 if that is not initialized
    InstanceId {
        /// First create BookKeeper's metadata, unless it exists
        #[arg(long)]
        create: bool,
    },
    /// Suspend the cluster after its metadata store was restored from a backup
    BeginRestore,
    /// Say what a restore from a backup has lost, give that up and resume the cluster
    AcceptRestore(RestoreArguments),
    /// Let retention, TTL and quotas delete messages again after a restore
    FinishRestore {
        /// Only in this namespace. Can be repeated
        #[arg(long, value_name = "TENANT/NAMESPACE", value_parser = NamespaceName::parse)]
        namespace: Vec<NamespaceName>,
    },
    /// Move all ledgers off a running or lost bookie, and remove it from the cluster
    Decommission {
        /// The bookie's id
        bookie: String,
        /// End an unfinished decommissioning instead
        #[arg(long)]
        cancel: bool,
    },
    /// Let a stopped bookie start on an empty disk and copy its ledgers back from the others
    Rebuild {
        /// The bookie's id
        bookie: String,
    },
    /// Show or change the settings of auto-recovery for the whole cluster
    AutoRecovery {
        /// Resume auditing and re-replication
        #[arg(long, conflicts_with = "disable")]
        enable: bool,
        /// Suspend them
        #[arg(long)]
        disable: bool,
        /// How long a bookie may be down before its ledgers are re-replicated
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(i32).range(0..))]
        delay: Option<i32>,
    },
}

/// Arguments of `hulse cluster accept-restore`.
#[derive(Args)]
struct RestoreArguments {
    /// Only report. Losses in ledgers that were open at the backup are not found
    #[arg(long)]
    dry_run: bool,
    /// Go on even if bookies do not answer
    #[arg(long)]
    force: bool,
    /// Go on if only this bookie does not answer. Can be repeated
    #[arg(long, value_name = "BOOKIE", conflicts_with = "force")]
    lost: Vec<String>,
    /// The separate configuration store, if it was restored too. It gets the partition counts of newer topics
    #[arg(long, value_name = "URL")]
    configuration_store: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

enum Output {
    Lines(Vec<String>),
    Json(serde_json::Value),
    /// Printed, and then the command fails.
    Failure(Box<Output>),
}

impl Output {
    fn of(report: Report, is_json: bool) -> Output {
        let output = match is_json {
            true => Output::Json(report.json),
            false => Output::Lines(report.lines),
        };
        match report.is_success {
            true => output,
            false => Output::Failure(Box::new(output)),
        }
    }
}

fn print(output: Output) -> ExitCode {
    match output {
        Output::Lines(lines) => exit::print_lines(&lines),
        Output::Json(value) => exit::print_text(&format!("{value:#}")),
        Output::Failure(output) => {
            _ = print(*output);
            ExitCode::from(exit::FAILED)
        }
    }
}

/// Runs the command.
pub fn run(arguments: &ClusterArguments) -> ExitCode {
    let names_store = arguments.metadata_store.is_some()
        || arguments.config.is_some()
        || !arguments.sets.is_empty();
    let command = match &arguments.command {
        Command::OnStore(command) => command,
        Command::Generate(_) if names_store => {
            return exit::with_error(
                exit::USAGE,
                &"generate takes no --metadata-store, --config or --set; edit the files that it writes",
            );
        }
        Command::Generate(arguments) => {
            return match generate::run(arguments) {
                Ok(lines) => exit::print_lines(&lines),
                Err(error) => exit::with_error(exit::FAILED, &error),
            };
        }
    };
    let config = match read_config(arguments) {
        Ok(config) => config,
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    let runtime = server::runtime().map_err(Into::into);
    match runtime.and_then(|runtime| runtime.block_on(connect_and_run(command, arguments, &config)))
    {
        Ok(output) => print(output),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

fn read_config(arguments: &ClusterArguments) -> Result<BookieConfig, ConfigErrors> {
    let mut raw = config::read_layers(arguments.config.as_deref(), &arguments.sets)?;
    let is_set = |key| raw.get(key).is_some_and(|value| !value.text.is_empty());
    let has_own = is_set("metadataServiceUri") || is_set("zkServers");
    if !has_own && (arguments.metadata_store.is_some() || !is_set("metadataStoreUrl")) {
        let Some(url) = &arguments.metadata_store else {
            let text = "name the cluster with --metadata-store URL, or with a bookie's \
                        configuration (-c FILE)";
            return Err(crate::config::ConfigError::Conflict(text.to_owned()).into());
        };
        let (uri, origin) = (
            format!("metadata-store:{url}"),
            Origin::Option("--metadata-store"),
        );
        raw.put("metadataServiceUri".to_owned(), uri, origin)?;
    }
    config::check(&raw)
}

async fn connect_and_run(
    command: &ClusterCommand,
    arguments: &ClusterArguments,
    config: &BookieConfig,
) -> Result<Output, Box<dyn Error>> {
    let mut settings: StoreSettings = config.stores.clone();
    if let Some(url) = &arguments.metadata_store {
        settings.set_brokers_url(url);
    }
    if let ClusterCommand::AcceptRestore(restore) = command {
        (settings.configuration_url).clone_from(&restore.configuration_store);
    }
    let stores = MetadataStores::connect(&settings).await?;
    let store = Store::new(stores.bookkeeper(), &settings.bookkeeper.ledgers_root);
    let brokers = Store::new(stores.pulsar(), hulse_model::paths::ledgers::ROOT);
    let result = async {
        if let ClusterCommand::InstanceId { create: true } = command {
            let instance = uuid::Uuid::new_v4().to_string();
            initialize_bookkeeper(stores.bookkeeper(), store.root(), &instance).await?;
        }
        execute(command, &store, &brokers, config, &settings).await
    };
    let result = result.await;
    stores.close().await;
    Ok(result?)
}

async fn execute(
    command: &ClusterCommand,
    store: &Store,
    brokers: &Store,
    config: &BookieConfig,
    stores: &StoreSettings,
) -> Result<Output, hulse_auto_recovery::Error> {
    let instance = hulse_auto_recovery::instance_id(store).await?;
    hulse_auto_recovery::check_layout(store).await?;
    let line = match command {
        ClusterCommand::Status { json, ledgers } => {
            let (status, servers) = tokio::join!(
                status::read(store, brokers, &config.recovery, *ledgers),
                MetadataStores::server_states(stores),
            );
            let servers =
                servers.map_err(|error| hulse_auto_recovery::Error::Failed(error.to_string()))?;
            let mut status = status?;
            status::risks::add(
                &mut status,
                [store, brokers],
                &config.recovery,
                &servers,
                *ledgers,
            )
            .await?;
            return Ok(match json {
                true => Output::Json(status),
                false => Output::Lines(status::lines(&status)),
            });
        }
        ClusterCommand::Check { repair, rate, json } => {
            let settings = hulse_auto_recovery::Settings {
                bytes_per_second: rate.unwrap_or(config.recovery.bytes_per_second),
                ..config.recovery.clone()
            };
            let mut printed_at = Instant::now();
            let mut print = |progress| {
                if printed_at.elapsed() >= PROGRESS_INTERVAL {
                    printed_at = Instant::now();
                    log::print_line(Level::INFO, &check::describe_progress(progress));
                }
            };
            let report = check::run([store, brokers], &settings, *repair, &mut print).await?;
            log::flush();
            return Ok(Output::of(report, *json));
        }
        ClusterCommand::InstanceId { .. } => instance,
        ClusterCommand::BeginRestore => {
            hulse_auto_recovery::restore::suspend(store, "an operator has said so", None).await?;
            "the cluster is suspended. Start all bookies, then run 'hulse cluster accept-restore'"
                .to_owned()
        }
        &ClusterCommand::AcceptRestore(RestoreArguments {
            dry_run,
            force,
            ref lost,
            json,
            ..
        }) => {
            let options = restore::Options {
                dry_run,
                force,
                lost,
            };
            let report = restore::run([store, brokers], &config.recovery, options).await?;
            return Ok(Output::of(report, json));
        }
        ClusterCommand::FinishRestore { namespace } => {
            hold::finish([store, brokers], namespace).await?
        }
        ClusterCommand::Decommission {
            bookie,
            cancel: true,
        } => match decommission::cancel(store, bookie).await? {
            true => format!("{bookie} stays in the cluster"),
            false => format!("{bookie} was not being decommissioned"),
        },
        ClusterCommand::Decommission { bookie, .. } => {
            let mut printed: Option<(Instant, Progress)> = None;
            let mut print = |progress: Progress| {
                let Progress { moved, remaining } = progress;
                let is_due = |(at, last): (Instant, Progress)| {
                    last != progress && (remaining == 0 || at.elapsed() >= PROGRESS_INTERVAL)
                };
                if printed.is_none_or(is_due) {
                    printed = Some((Instant::now(), progress));
                    let text = format!("{moved} of {} ledgers moved", moved + remaining);
                    log::print_line(Level::INFO, &text);
                }
            };
            decommission::run(store, &config.recovery, bookie, &mut print).await?;
            log::flush();
            format!("{bookie} is decommissioned: no ledger names it, and its cookie is deleted")
        }
        ClusterCommand::Rebuild { bookie } => {
            rebuild::allow(store, bookie).await?;
            format!("start {bookie} on an empty data directory; it then copies its ledgers back")
        }
        ClusterCommand::AutoRecovery {
            enable,
            disable,
            delay,
        } => {
            if *enable || *disable || delay.is_some() {
                marks::prepare(store).await?;
            }
            if let Some(seconds) = delay {
                let delay = Duration::from_secs(seconds.unsigned_abs().into());
                // Writing the same delay again would request an audit.
                if switches::delay(store)
                    .await?
                    .is_none_or(|(old, _)| old != delay)
                {
                    switches::set_delay(store, delay, Expect::Anything).await?;
                }
            }
            if *enable || *disable {
                switches::set_enabled(store, *enable).await?;
            }
            status::auto_recovery_line(&status::auto_recovery(store).await?)
        }
    };
    Ok(Output::Lines(vec![line]))
}
