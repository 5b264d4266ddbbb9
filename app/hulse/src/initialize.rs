//! `hulse initialize-cluster-metadata`, with the options of Apache Pulsar's command.

use crate::config::StoreSettings;
use crate::stores::MetadataStores;
use crate::{exit, server};
use clap::{ArgGroup, Args, value_parser};
use hulse_broker::{NewCluster, has_had_broker, initialize_cluster};
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_events::transactions::COORDINATORS_MAX;
use hulse_model::paths;
use serde_json::{Map, Value};
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Arguments of `hulse initialize-cluster-metadata`.
#[derive(Args)]
#[command(group(ArgGroup::new("local").required(true)), group(ArgGroup::new("shared")))]
pub struct InitializeArguments {
    /// The cluster's name, which its brokers set as clusterName
    #[arg(short, long, value_name = "NAME", value_parser = cluster_name)]
    cluster: String,
    /// Also -md. The metadata store: zk:HOST:PORT or etcd:http://HOST:PORT
    #[arg(long, value_name = "URL", group = "local")]
    metadata_store: Option<String>,
    /// Also -cms. The store of tenants and namespaces [default: the metadata store]
    #[arg(long, value_name = "URL", group = "shared")]
    configuration_metadata_store: Option<String>,
    /// Also -uw. The HTTP URL that reaches the cluster's brokers
    #[arg(long, value_name = "URL")]
    web_service_url: String,
    /// Also -tw. The HTTPS URL
    #[arg(long, value_name = "URL")]
    web_service_url_tls: Option<String>,
    /// Also -ub. The pulsar:// URL that reaches the cluster's brokers
    #[arg(long, value_name = "URL")]
    broker_service_url: Option<String>,
    /// Also -tb. The pulsar+ssl:// URL
    #[arg(long, value_name = "URL")]
    broker_service_url_tls: Option<String>,
    /// Also -te. Record that other clusters must connect to this one with TLS
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    tls_enable: Option<bool>,
    /// Record the authentication plugin that other clusters use for this one
    #[arg(long, value_name = "CLASS")]
    auth_plugin: Option<String>,
    /// Record that plugin's parameters
    #[arg(long, value_name = "TEXT")]
    auth_parameters: Option<String>,
    /// Also -pu. Record the proxy through which other clusters connect
    #[arg(long, value_name = "URL")]
    proxy_url: Option<String>,
    /// Also -pp. That proxy's routing protocol
    #[arg(long, value_name = "PROTOCOL", value_parser = ["SNI"])]
    proxy_protocol: Option<String>,
    /// Also -bn. The number of bundles of public/default [default: 16]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..=10_000))]
    default_namespace_bundle_number: Option<u32>,
    /// Do not create BookKeeper's metadata. Brokers must set bookkeeperMetadataServiceUri to URI
    #[arg(long, alias = "bookkeeper-metadata-service-uri", value_name = "URI")]
    existing_bk_metadata_service_uri: Option<String>,
    /// Change nothing once a broker has started, so that deleted default namespaces stay deleted
    #[arg(long)]
    only_if_new: bool,
    /// The session timeout of this command
    #[arg(long, value_name = "MS", default_value_t = 30_000, value_parser = value_parser!(u64).range(1..))]
    zookeeper_session_timeout_ms: u64,
    /// The number of transaction coordinators, unless there are more already [default: 16]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..=i64::from(COORDINATORS_MAX)))]
    initial_num_transaction_coordinators: Option<u32>,
    /// Causes a warning: Hulse has no stream storage
    #[arg(long, value_name = "N")]
    initial_num_stream_storage_containers: Option<u32>,
    #[arg(long, hide = true, group = "local")]
    zookeeper: Option<String>,
    #[arg(long, hide = true, group = "shared")]
    configuration_store: Option<String>,
    #[arg(long, hide = true, group = "shared")]
    global_zookeeper: Option<String>,
    /// Also -mscp. The metadata store's TLS settings and password, as for metadataStoreConfigPath
    #[arg(long, value_name = "FILE")]
    metadata_store_config_path: Option<PathBuf>,
    /// Also -cmscp. The same for the configuration store
    #[arg(long, value_name = "FILE")]
    configuration_metadata_store_config_path: Option<PathBuf>,
}

fn cluster_name(name: &str) -> Result<String, &'static str> {
    let name = paths::is_valid_name(name).then(|| name.to_owned());
    name.ok_or("expected letters, digits and - = : . _")
}

/// Runs the command.
pub fn run(arguments: &InitializeArguments) -> ExitCode {
    if arguments.initial_num_stream_storage_containers.is_some() {
        tracing::warn!(
            "--initial-num-stream-storage-containers has no effect: Hulse has no stream storage"
        );
    }
    let runtime = server::runtime().map_err(Into::into);
    match runtime.and_then(|runtime| runtime.block_on(initialize(arguments))) {
        Ok(false) => exit::print_text("The cluster is in use already; nothing was changed"),
        Ok(true) => exit::print_text(&format!(
            "Cluster metadata for '{}' setup correctly",
            arguments.cluster
        )),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

/// Returns false if `--only-if-new` left the cluster alone.
async fn initialize(arguments: &InitializeArguments) -> Result<bool, Box<dyn Error>> {
    let first = |urls: &[&Option<String>]| urls.iter().find_map(|&url| url.clone());
    let mut settings = StoreSettings {
        metadata_url: first(&[&arguments.metadata_store, &arguments.zookeeper]).unwrap_or_default(),
        configuration_url: first(&[
            &arguments.configuration_metadata_store,
            &arguments.configuration_store,
            &arguments.global_zookeeper,
        ]),
        metadata_file: arguments.metadata_store_config_path.clone(),
        configuration_file: arguments.configuration_metadata_store_config_path.clone(),
        ..StoreSettings::default()
    };
    settings.options.session_timeout =
        Duration::from_millis(arguments.zookeeper_session_timeout_ms);
    let instance = uuid::Uuid::new_v4().to_string();
    let cluster = NewCluster {
        name: arguments.cluster.clone(),
        data: cluster_data(arguments),
        bundles: arguments
            .default_namespace_bundle_number
            .filter(|&count| count > 0),
        coordinators: arguments
            .initial_num_transaction_coordinators
            .filter(|&count| count > 0),
        bookkeeper_instance: arguments
            .existing_bk_metadata_service_uri
            .is_none()
            .then_some(instance),
    };
    let stores = MetadataStores::connect(&settings).await?;
    let result = async {
        if arguments.only_if_new && has_had_broker(stores.pulsar()).await? {
            return Ok(false);
        }
        initialize_cluster(stores.pulsar(), &cluster).await?;
        Ok(true)
    };
    let result = result.await;
    stores.close().await;
    result
}

/// Pulsar's `ClusterData`.
fn cluster_data(arguments: &InitializeArguments) -> Value {
    let mut data = Map::new();
    for (field, value) in [
        ("serviceUrl", &Some(arguments.web_service_url.clone())),
        ("serviceUrlTls", &arguments.web_service_url_tls),
        ("brokerServiceUrl", &arguments.broker_service_url),
        ("brokerServiceUrlTls", &arguments.broker_service_url_tls),
        ("authenticationPlugin", &arguments.auth_plugin),
        ("authenticationParameters", &arguments.auth_parameters),
        ("proxyServiceUrl", &arguments.proxy_url),
        ("proxyProtocol", &arguments.proxy_protocol),
    ] {
        data.extend(
            value
                .as_deref()
                .map(|value| (field.to_owned(), value.into())),
        );
    }
    let is_tls = arguments.tls_enable.unwrap_or(false);
    data.insert("brokerClientTlsEnabled".to_owned(), is_tls.into());
    data.into()
}
