//! `hulse broker`: runs one stateless broker of a cluster.

use crate::config::{Deployment, StoreSettings};
use crate::escape::escape;
use crate::stores::MetadataStores;
use crate::{config_command, exit, server};
use clap::Args;
use hulse_broker::{Broker, BrokerSettings};
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

/// Arguments of `hulse broker`.
#[derive(Args)]
pub struct BrokerArguments {
    /// A configuration file with Pulsar's keys, such as its broker.conf [default:
    /// $PULSAR_BROKER_CONF]
    #[arg(short, long, alias = "broker-conf", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting from the file or the environment (`PULSAR_PREFIX_KEY`); may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
}

/// Runs until a signal or a fatal error.
pub fn run(arguments: &BrokerArguments) -> ExitCode {
    let started = Instant::now();
    let file = arguments.config.as_deref();
    let config = config_command::read_layers(file, &arguments.sets, Deployment::Cluster);
    let advertised = config
        .as_ref()
        .ok()
        .and_then(|raw| raw.get("advertisedAddress"));
    let is_advertised = advertised.is_some_and(|value| !value.text.is_empty());
    let mut config = match server::validate(config) {
        Ok(config) => config,
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    if !is_advertised {
        config.settings.advertised_address = hulse_os_io::host::Host::find(None).full_name;
    }
    let url = escape(&config.stores.metadata_url);
    let storage = format!("cluster {} on {url}", config.settings.cluster);
    server::run(config.settings, &storage, started, |settings| {
        start(settings, config.stores)
    })
}

async fn start(
    mut settings: BrokerSettings,
    stores: StoreSettings,
) -> Result<Broker, Box<dyn Error + Send + Sync>> {
    MetadataStores::add_certificates(&stores, &mut settings.tls.storage_certificates)?;
    let sessions = MetadataStores::wait_for(&stores).await?;
    let bookies = (stores.bookkeeper, stores.bookie_tls.settings());
    hulse_cluster_operations::broker::start(settings, sessions, bookies, hulse_admin::start).await
}
