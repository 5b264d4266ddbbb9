//! What the binary's `standalone`, `broker` and `bookie` commands do once they have their settings.

use super::disk::{DISK_BYTES, HostDisk};
use super::metadata_client::{MetadataClient, Sessions};
use super::metadata_server::MetadataServer;
use crate::outcome;
use crate::switches::Switch;
use hulse_auto_recovery::Store;
use hulse_auto_recovery::bookies::cookie_path;
use hulse_auto_recovery::ledger::StoredLedger;
use hulse_bookie_server::node::{Ending, Node, NodeSettings};
use hulse_bookie_server::{DataDirectory, Server};
use hulse_broker::handle::{BrokerContext, BrokerHandle};
use hulse_broker::{Broker, BrokerSettings};
use hulse_cluster_operations::startup;
use hulse_io::Disk;
use hulse_metadata_store::{Expect, KeyKind};
use hulse_model::paths::ledgers::{ROOT, read_only_bookies, writable_bookies};
use hulse_sim_os::Process;
use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Notify;

const APACHE_INTERVAL: Duration = Duration::from_secs(1);

type Exit = Result<(), Box<dyn Error + Send + Sync>>;

/// Connects a process with the simulator.
#[derive(Default)]
pub struct Control {
    pub stop: Notify,
    pub is_ready: Arc<AtomicBool>,
    pub context: OnceLock<&'static BrokerContext>,
}

/// Runs `main` as a process with a runtime of its own.
pub fn spawn<F: Future<Output = Exit>>(
    host: Ipv4Addr,
    main: impl FnOnce() -> F + Send + 'static,
) -> Process {
    Process::spawn(host, move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime
            .expect("a simulated runtime starts")
            .block_on(async {
                let exit = main().await;
                trace!("[{host}] exits with {exit:?}");
                Process::current().kill();
            });
    })
}

/// A standalone broker with an `ephemeral_instance` starts as with `--ephemeral`.
pub async fn broker(
    (mut settings, bookies): (BrokerSettings, hulse_quorum::Settings),
    metadata: Option<MetadataServer>,
    ephemeral_instance: Option<u64>,
    disk: HostDisk,
    control: Arc<Control>,
) -> Exit {
    let start_http = |handle: BrokerHandle, ports| {
        // The simulator must never run a destructor of the process.
        let context: &Arc<_> = Box::leak(Box::new(Arc::clone(&handle.context)));
        control.context.get_or_init(|| context);
        hulse_admin::start(handle, ports)
    };
    let broker = match metadata {
        Some(server) => {
            let sessions = Sessions(MetadataClient::connect(server));
            hulse_cluster_operations::broker::start(settings, sessions, (bookies, None), start_http)
                .await?
        }
        None => {
            let was_full = is_full(&disk);
            let files = Arc::new(disk.clone());
            let started = match ephemeral_instance {
                Some(instance) => {
                    settings.disk_bytes_max = DISK_BYTES;
                    settings.journal_group_wait = Duration::ZERO;
                    Broker::start_ephemeral(settings, files, Vec::new(), instance, start_http).await
                }
                None => Broker::start_on_disk(settings, files, start_http).await,
            };
            if let Some(error) = started
                .as_ref()
                .err()
                .filter(|_| !was_full && !is_full(&disk))
            {
                outcome::fail("broker does not start", error.to_string());
            }
            started?
        }
    };
    control.is_ready.store(true, Ordering::Relaxed);
    tokio::select! {
        reason = broker.failed() => return Err(failure(reason, &disk)),
        () = control.stop.notified() => {}
    }
    let outcome = broker.stop().await;
    tracing::info!("stopped: {outcome:?}");
    Ok(())
}

pub async fn bookie(
    settings: NodeSettings,
    is_apache: bool,
    server: MetadataServer,
    disk: HostDisk,
    control: Arc<Control>,
) -> Exit {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, settings.address.port)).await?;
    let client = MetadataClient::connect(server.clone());
    let store = Store::new(client.clone(), ROOT);
    let directory = DataDirectory::on_disk(Arc::new(disk.clone()));
    let exit: Exit = async {
        startup::wait_while(|| startup::obstacle_to_bookie(&store)).await?;
        if is_apache {
            // It serves once it has registered, which waits for its last session to expire. An
            // error ends it.
            drop(listener);
            let cookie = format!("5\nbookieHost: \"{}\"\n", settings.id);
            let path = cookie_path(&store, &settings.id);
            (store.put(&path, cookie.into(), Expect::Absent, KeyKind::Persistent)).await?;
            while !register(&store, &settings, true).await? {
                tokio::time::sleep(APACHE_INTERVAL).await;
            }
            let listener =
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, settings.address.port)).await?;
            let data = Server::start(directory, &settings.server, listener)?;
            control.is_ready.store(true, Ordering::Relaxed);
            outcome::exercised(Switch::ApacheBookies);
            tokio::select! {
                () = control.stop.notified() => {}
                _ = act_as_apache(&data, &settings, &store, &server) => {}
            }
            data.shutdown().await;
            return Ok(());
        }
        let mut node = Node::start_on(directory, &store, settings, listener, None).await?;
        control.is_ready.store(true, Ordering::Relaxed);
        tokio::select! {
            ending = node.ended() => if let Ending::Failed(reason) = ending {
                return Err(reason.into());
            },
            () = control.stop.notified() => {}
        }
        node.stop().await;
        Ok(())
    }
    .await;
    client.close();
    exit
}

/// Stands in for a bookie of Apache's, which has no identity, gate or generation. It only keeps its
/// registration and, once no restore can follow, deletes ledgers that have no metadata.
async fn act_as_apache(
    data: &Server,
    settings: &NodeSettings,
    store: &Store,
    server: &MetadataServer,
) {
    let handle = data.handle();
    loop {
        let is_writable = handle.read_only().borrow().is_none();
        let _ = register(store, settings, is_writable).await;
        let ledgers = if server.has_backup() {
            Vec::new()
        } else {
            handle.ledgers()
        };
        if let Ok(found) = StoredLedger::read_all(store, &ledgers).await {
            let gone = ledgers.into_iter().zip(found).filter(|it| it.1.is_none());
            handle.delete_ledgers(gone.map(|it| it.0).collect()).await;
        }
        tokio::time::sleep(APACHE_INTERVAL).await;
    }
}

/// Returns whether it has written the registration.
async fn register(
    store: &Store,
    settings: &NodeSettings,
    is_writable: bool,
) -> Result<bool, Box<dyn Error + Send + Sync>> {
    let mut paths =
        [writable_bookies(ROOT), read_only_bookies(ROOT)].map(|it| format!("{it}/{}", settings.id));
    paths.rotate_left(usize::from(!is_writable));
    let put = store
        .put(
            &paths[0],
            settings.address.to_registration(),
            Expect::Absent,
            KeyKind::Ephemeral,
        )
        .await?;
    let _ = store.delete(&paths[1], Expect::Anything).await;
    Ok(put.is_some())
}

fn is_full(disk: &HostDisk) -> bool {
    disk.size_bytes() != Some(DISK_BYTES)
}

/// Only a full disk may make a broker give up.
fn failure(reason: String, disk: &HostDisk) -> Box<dyn Error + Send + Sync> {
    if !is_full(disk) {
        outcome::fail("broker has failed", reason);
    }
    reason.into()
}
