//! `hulse broker`: runs one stateless broker of a cluster.

mod storage_health;

use crate::config::{Deployment, StoreSettings};
use crate::escape::escape;
use crate::stores::MetadataStores;
use crate::{config_command, server, startup};
use clap::Args;
use hulse_auto_recovery::{Store, restore};
use hulse_bookkeeper_wire::recovery_keys::{RESTORE_PENDING, restore_path};
use hulse_broker::{
    BookieList, Broker, BrokerSettings, ClusterStores, IncompatibleCluster, check_cluster,
};
use hulse_metadata_store::MetadataError;
use hulse_model::paths::ledgers::ROOT;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

/// What Pulsar allows on top of `maxMessageSize` in a frame to or from a bookie.
const ENTRY_OVERHEAD_BYTES: usize = 10 * 1024;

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
        Err(code) => return code,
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
    mut stores: StoreSettings,
) -> Result<Broker, Box<dyn Error + Send + Sync>> {
    let connected = Arc::new(startup::connect(&stores).await?);
    let root = &stores.bookkeeper.ledgers_root;
    startup::wait_while(|| obstacle(&connected, root, &settings.cluster)).await?;
    // Never below the bookies' default: cursor records and schemas can be larger than messages.
    let frame_bytes = settings.message_size_max as usize + ENTRY_OVERHEAD_BYTES;
    stores.bookkeeper.frame_bytes_max = stores.bookkeeper.frame_bytes_max.max(frame_bytes);
    let cluster = &mut settings.cluster_settings;
    cluster.session_timeout = connected.session_timeout();
    cluster.ensemble_size = stores.bookkeeper.default_quorum.ensemble.into();
    cluster.ownership.waiting_requests_max = settings.topics.pending_lookups_max;
    let (metadata, bookkeeper) = (connected.pulsar(), connected.bookkeeper());
    let (client, tls) = (stores.bookkeeper.clone(), stores.bookie_tls.settings());
    let ledgers =
        hulse_bookkeeper_client::start_with_tls(Arc::clone(&bookkeeper), client, tls.as_ref())
            .await?;
    let store = Store::new(Arc::clone(&bookkeeper), root);
    let changes = store.watch(&[restore_path(root)])?;
    let evidence = restore::evidence(&store).await?;
    if let Some(evidence) = &evidence {
        tracing::error!("{RESTORE_PENDING} ({evidence})");
    }
    let (all, watched) = (Arc::clone(&connected), (store.clone(), changes));
    tokio::spawn(storage_health::follow_restores(
        all,
        watched,
        evidence.is_some(),
    ));
    let health = storage_health::Health {
        stores: [store, Store::new(Arc::clone(&metadata), ROOT)],
        settings: hulse_auto_recovery::Settings {
            tls,
            ..Default::default()
        },
        ensemble_size: stores.bookkeeper.default_quorum.ensemble as usize,
    };
    let runtime = tokio::runtime::Handle::current();
    let stores = ClusterStores {
        metadata,
        ledgers,
        bookies: BookieList::new(bookkeeper, root),
        health: Arc::new(health),
        close: Box::new(move || runtime.block_on(connected.close())),
    };
    Ok(Broker::start_in_cluster(settings, stores, hulse_admin::start).await?)
}

/// Why the broker cannot start yet. Without such a reason, the cluster is checked and marked.
async fn obstacle(
    stores: &MetadataStores,
    root: &str,
    cluster: &str,
) -> Result<Option<String>, Box<dyn Error + Send + Sync>> {
    let pulsar = Store::new(stores.pulsar(), root);
    if let Some(reason) = startup::obstacle_to_writes(&pulsar).await? {
        return Ok(Some(reason));
    }
    match check_cluster(stores.pulsar(), stores.bookkeeper(), root, cluster).await {
        Ok(()) => Ok(None),
        Err(
            reason @ (IncompatibleCluster::Uninitialized(_)
            | IncompatibleCluster::Metadata(MetadataError::Timeout(_))),
        ) => Ok(Some(reason.to_string())),
        Err(error) => Err(error.into()),
    }
}
