//! `hulse bookie`: runs one storage node of a cluster.

mod addresses;

use crate::config::bookie::{self as config, BookieConfig};
use crate::escape::escape;
use crate::server::{Signals, announce};
use crate::stores::MetadataStores;
use crate::{exit, server};
use addresses::Addresses;
use clap::Args;
use hulse_auto_recovery::Store;
use hulse_bookie_server::node::{Ending, Node, NodeSettings};
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_cluster_operations::startup;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

/// How long a stopping bookie tries to end its metadata session. After that it expires.
const SESSION_END_TIMEOUT: Duration = Duration::from_secs(2);

const MEMORY_RELEASE_INTERVAL: Duration = Duration::from_secs(60);

/// Arguments of `hulse bookie`.
#[derive(Args)]
pub struct BookieArguments {
    /// The data directory [default: ledgerDirectories, or data/bookkeeper/ledgers]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// A configuration file with BookKeeper's keys, such as Pulsar's bookkeeper.conf [default:
    /// $PULSAR_BOOKKEEPER_CONF]
    #[arg(short, long, alias = "conf", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting from the file or the environment (`PULSAR_PREFIX_KEY`); may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
}

/// Runs until a signal, a fatal error or the end of a decommissioning.
pub fn run(arguments: &BookieArguments) -> ExitCode {
    let started = Instant::now();
    let config = config::read_layers(arguments.config.as_deref(), &arguments.sets);
    let config = config.and_then(|mut raw| {
        if let Some(directory) = &arguments.data_dir {
            raw.put_data_directory(directory, "--data-dir")?;
        }
        config::check(&raw)
    });
    let config = match config {
        Ok(config) => config,
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if !config.without_effect.is_empty() {
        let keys = config.without_effect.join(", ");
        tracing::info!("these keys of Apache's bookie have no effect: {keys}");
    }
    let addresses = match Addresses::find(&config.network, &config.server.data_directory) {
        Ok(addresses) => addresses,
        Err(error) => return exit::with_error(exit::USAGE, &error),
    };
    if let Err(error) = hulse_os_io::limits::raise_open_files() {
        tracing::warn!("cannot raise the open file limit: {error}");
    }
    hulse_os_io::memory::configure_malloc();
    let result = server::runtime().map_err(Into::into).and_then(|runtime| {
        let result = runtime.block_on(serve(config, addresses, started));
        // A task stuck on the disk must not prevent exit.
        runtime.shutdown_background();
        result
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

async fn serve(
    config: BookieConfig,
    addresses: Addresses,
    started: Instant,
) -> Result<(), Box<dyn Error>> {
    let mut signals = Signals::listen()?;
    let url = config.stores.bookkeeper_url.as_ref();
    let (id, url) = (
        addresses.id.clone(),
        escape(url.unwrap_or(&config.stores.metadata_url)),
    );
    let directory = escape(&config.server.data_directory.display().to_string());
    let (mut node, stores) = tokio::select! {
        biased;
        name = signals.next() => {
            tracing::info!("received {name} during startup: exiting");
            return Ok(());
        }
        result = start(config, addresses) => result?,
    };
    announce(&format!(
        "hulse is ready: bookie {id} (data in {directory}, metadata on {url}, started in {} ms)",
        started.elapsed().as_millis()
    ));
    tokio::spawn(release_memory_regularly());
    let ending = tokio::select! {
        ending = node.ended() => Some(ending),
        name = signals.next() => {
            tracing::info!("received {name}: stopping");
            None
        }
    };
    let stop = async {
        node.stop().await;
        _ = tokio::time::timeout(SESSION_END_TIMEOUT, stores.close()).await;
    };
    match ending {
        // The disk may hang, so only the session is ended.
        Some(Ending::Failed(error)) => {
            stores.close().await;
            return Err(error.into());
        }
        Some(Ending::Decommissioned) => {
            tracing::info!("bookie {id} is decommissioned; {directory} can be deleted");
        }
        None => {}
    }
    tokio::select! {
        () = stop => announce("hulse has stopped"),
        name = signals.next_debounced() => {
            let text = format!("received {name} again: exiting immediately; confirmed data is safe");
            return Err(text.into());
        }
    }
    Ok(())
}

/// Free space moves around the heap, and every page that it has ever touched would stay resident.
async fn release_memory_regularly() {
    loop {
        tokio::time::sleep(MEMORY_RELEASE_INTERVAL).await;
        tokio::task::spawn_blocking(hulse_os_io::memory::release_free_memory);
    }
}

async fn start(
    config: BookieConfig,
    addresses: Addresses,
) -> Result<(Node, MetadataStores), Box<dyn Error>> {
    let listener = listen(&addresses.listen, "bookiePort").await?;
    let http_listener = match &addresses.http {
        Some(address) => Some(listen(address, "httpServerPort or prometheusStatsHttpPort").await?),
        None => None,
    };
    let stores = MetadataStores::wait_for(&config.stores).await?;
    let store = Store::new(stores.bookkeeper(), &config.stores.bookkeeper.ledgers_root);
    startup::wait_while(|| startup::obstacle_to_bookie(&store)).await?;
    let settings = NodeSettings {
        id: addresses.id,
        address: addresses.advertised,
        server: config.server,
        gc_interval: config.gc_interval,
        over_replicated_wait: config.over_replicated_wait,
        scrub_interval: config.scrub_interval,
        scrub_bytes_per_second: config.scrub_bytes_per_second,
        runs_auto_recovery: config.runs_auto_recovery,
        recovery: config.recovery,
    };
    match Node::start(&store, settings, listener, http_listener).await {
        Ok(node) => Ok((node, stores)),
        Err(error) => {
            stores.close().await;
            Err(error.into())
        }
    }
}

async fn listen((host, port): &(String, u16), key: &str) -> Result<TcpListener, String> {
    let listener = TcpListener::bind((host.as_str(), *port)).await;
    listener.map_err(|error| format!("cannot listen on {host}:{port} ({key}): {error}"))
}
