//! Starts a broker of a cluster.

mod storage_health;

use crate::{orphans, startup};
use hulse_auto_recovery::{KnownBookies, PlacementPolicy, Store, restore};
use hulse_bookkeeper_wire::recovery_keys::{RESTORE_PENDING, restore_path};
use hulse_broker::handle::{BrokerHandle, Port};
use hulse_broker::{
    BookieList, Broker, BrokerSettings, ClusterStores, IncompatibleCluster, check_cluster,
};
use hulse_metadata_store::{MetadataError, MetadataStore};
use hulse_model::paths::TAKEOVER;
use hulse_model::paths::ledgers::ROOT;
use hulse_resources::takeover::Phase;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// What Pulsar allows on top of `maxMessageSize` in a frame to or from a bookie.
const ENTRY_OVERHEAD_BYTES: usize = 10 * 1024;

/// A process's sessions with a cluster's metadata stores.
pub trait MetadataSessions: Send + Sync + 'static {
    /// The store of topics, policies and ownership.
    fn pulsar(&self) -> Arc<dyn MetadataStore>;

    /// The store of ledgers and bookies, with the racks of Pulsar's store.
    fn bookkeeper(&self) -> Arc<dyn MetadataStore>;

    /// The session timeout that Pulsar's store granted.
    fn session_timeout(&self) -> Duration;

    /// Replaces the session of Pulsar's store, as if it had expired.
    fn restart_session(&self);

    /// Ends the sessions, which deletes their ephemeral keys.
    fn close(&self) -> impl Future<Output = ()>;
}

/// Waits until the cluster is initialized and its store takes writes, and joins it. `client` and `tls`
/// say how to use the bookies. `start_http` is as for [`Broker::start`].
pub async fn start<F: Future<Output = ()>>(
    mut settings: BrokerSettings,
    sessions: impl MetadataSessions,
    (mut client, tls): (
        hulse_quorum::Settings,
        Option<hulse_util::tls::ClientSettings>,
    ),
    start_http: impl FnOnce(BrokerHandle, Vec<Port>) -> F,
) -> Result<Broker, Box<dyn Error + Send + Sync>> {
    let connected = Arc::new(sessions);
    let root = &client.ledgers_root.clone();
    let policy = PlacementPolicy::of_client(&client);
    startup::wait_while(|| obstacle(&*connected, root, &settings.cluster, policy)).await?;
    let takeover = Store::new(connected.pulsar(), root).get(TAKEOVER).await?;
    settings.ledgers.excludes_pulsar = takeover.is_some();
    if takeover.is_some_and(|(value, _)| Phase::decode(&value) == Ok(Phase::Held)) {
        tracing::warn!(
            "the topics inherited from Apache Pulsar keep all data until 'hulse takeover finish'"
        );
    }
    fit_messages(&mut client, &settings);
    if let Some(tls) = &tls {
        settings.tls.storage_certificates.add_client(tls);
    }
    let cluster = &mut settings.cluster_settings;
    cluster.session_timeout = connected.session_timeout();
    cluster.ensemble_size = client.default_quorum.ensemble.into();
    cluster.ownership.waiting_requests_max = settings.topics.pending_lookups_max;
    let (metadata, bookkeeper) = (connected.pulsar(), connected.bookkeeper());
    let ledgers =
        hulse_bookkeeper_client::start_with_tls(Arc::clone(&bookkeeper), client, tls.as_ref())
            .await?;
    let store = Store::new(Arc::clone(&bookkeeper), root);
    let changes = store.changes(&[restore_path(root)])?;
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
    let both_stores = [store.clone(), Store::new(Arc::clone(&metadata), ROOT)];
    let bookie_access = hulse_auto_recovery::Settings {
        tls,
        ..Default::default()
    };
    let health = storage_health::Health {
        bookies: KnownBookies::watch(&store)?,
        stores: both_stores.clone(),
        settings: bookie_access.clone(),
        policy,
    };
    let runtime = tokio::runtime::Handle::current();
    let stores = ClusterStores {
        metadata,
        ledgers,
        bookies: BookieList::new(bookkeeper, root),
        health: Arc::new(health),
        close: Box::new(move || runtime.block_on(connected.close())),
    };
    let interval = settings.cluster_settings.orphan_scan_interval;
    let broker = Broker::start_in_cluster(settings, stores, start_http).await?;
    let is_leader = broker.leadership();
    tokio::spawn(orphans::collect_continuously(
        both_stores,
        bookie_access,
        interval,
        is_leader,
    ));
    Ok(broker)
}

/// Lets the BookKeeper client take the broker's largest message. The limit never falls below the bookies'
/// default: cursor records and schemas can be larger than messages.
pub fn fit_messages(client: &mut hulse_quorum::Settings, settings: &BrokerSettings) {
    client.frame_bytes_max = client
        .frame_bytes_max
        .max(settings.message_size_max as usize + ENTRY_OVERHEAD_BYTES);
}

/// Why the broker cannot start yet. Without such a reason, the cluster is checked and marked, and the
/// policy is published.
async fn obstacle(
    stores: &impl MetadataSessions,
    root: &str,
    cluster: &str,
    policy: PlacementPolicy,
) -> Result<Option<String>, Box<dyn Error + Send + Sync>> {
    let pulsar = Store::new(stores.pulsar(), root);
    if let Some(reason) = startup::obstacle_to_writes(&pulsar).await? {
        return Ok(Some(reason));
    }
    match check_cluster(stores.pulsar(), stores.bookkeeper(), root, cluster).await {
        Ok(()) => {
            let published = policy
                .publish(&Store::new(stores.bookkeeper(), root), cluster)
                .await;
            Ok(published
                .err()
                .map(|error| format!("cannot publish the quorum: {error}")))
        }
        Err(
            reason @ (IncompatibleCluster::Uninitialized(_)
            | IncompatibleCluster::Metadata(MetadataError::Timeout(_))),
        ) => Ok(Some(reason.to_string())),
        Err(error) => Err(error.into()),
    }
}
