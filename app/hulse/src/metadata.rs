//! `hulse metadata`: the reads and markers with which start scripts wait for each other. It never
//! changes or deletes a key.

use crate::config::StoreSettings;
use crate::stores::MetadataStores;
use crate::{exit, server};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_metadata_store::Expect;
use hulse_metadata_store::MetadataClient;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

/// Arguments of `hulse metadata`.
#[derive(Args)]
pub struct MetadataArguments {
    /// What to do
    operation: Operation,
    /// The key, such as /admin/clusters
    path: String,
    /// The metadata store: zk:HOST:PORT or etcd:http://HOST:PORT
    #[arg(long, value_name = "URL")]
    metadata_store: String,
    /// Its TLS settings and password, as for metadataStoreConfigPath
    #[arg(long, value_name = "FILE")]
    metadata_store_config_path: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Operation {
    /// Print the key's value as text
    Get,
    /// Print the names below the key
    List,
    /// Create the key with an empty value; fails if it exists
    Create,
}

/// Runs the command.
pub fn run(arguments: &MetadataArguments) -> ExitCode {
    let runtime = server::runtime().map_err(Into::into);
    match runtime.and_then(|runtime| runtime.block_on(connect_and_run(arguments))) {
        Ok(lines) if lines.is_empty() => ExitCode::SUCCESS,
        Ok(lines) => exit::print_lines(&lines),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

async fn connect_and_run(arguments: &MetadataArguments) -> Result<Vec<String>, Box<dyn Error>> {
    let settings = StoreSettings {
        metadata_url: arguments.metadata_store.clone(),
        metadata_file: arguments.metadata_store_config_path.clone(),
        ..StoreSettings::default()
    };
    let stores = MetadataStores::connect(&settings).await?;
    let store = MetadataClient::new(stores.pulsar());
    let result = execute(&store, arguments.operation, &arguments.path).await;
    stores.close().await;
    result
}

async fn execute(
    store: &MetadataClient,
    operation: Operation,
    path: &str,
) -> Result<Vec<String>, Box<dyn Error>> {
    match (operation, value(store, path).await?) {
        (Operation::Get, Some(value)) => {
            let text = String::from_utf8_lossy(&value);
            Ok(text.lines().map(str::to_owned).collect())
        }
        (Operation::List, Some(_)) => Ok(store.children(path).await?),
        (Operation::Get | Operation::List, None) => Err(format!("{path} does not exist").into()),
        (Operation::Create, value) => {
            let create = store.write(path, Bytes::new(), Expect::Absent);
            match value.is_none() && create.await?.is_some() {
                true => Ok(vec![format!("Created {path}")]),
                false => Err(format!("{path} already exists").into()),
            }
        }
    }
}

/// The root and the mere parents of other keys count as empty keys, as in ZooKeeper's shell.
async fn value(
    store: &MetadataClient,
    path: &str,
) -> Result<Option<Bytes>, hulse_metadata_store::MetadataError> {
    if path == "/" {
        return Ok(Some(Bytes::new()));
    }
    Ok(match store.get(path).await? {
        Some((value, _)) => Some(value),
        None => (!store.children(path).await?.is_empty()).then(Bytes::new),
    })
}
