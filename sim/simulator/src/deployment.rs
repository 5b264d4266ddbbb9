//! The servers of a run. Each is the production code in a process of `hulse_sim_os`, on a simulated
//! disk. Only the metadata store of a cluster and the object store are models.

mod disk;
mod disturbances;
mod machine;
mod metadata_client;
mod metadata_server;
mod object_store;
mod programs;
mod racks;
mod settings;
mod store_history;
pub mod stored_keys;
mod takeover;

pub use disk::DISK_BYTES;
pub use machine::{Machine, Role};
pub use metadata_server::MetadataServer;
pub use object_store::Bucket;
pub use racks::{enforces_racks, write_sets};
pub use settings::{
    BINARY_PORT, EDGE_NAME, FORWARDED_PROBE, KEEP_ALIVE_INTERVAL, PULLED_PROBE, WEB_PORT,
    cache_bytes, quorum, unwritten_bytes_max,
};
pub use store_history::{InterruptionKind, StoreHistory, Write};
pub use takeover::TakeoverProcess;

use crate::plan::Plan;
use crate::switches::Switch;
use disturbances::Disturbances;
use hulse_auto_recovery::Store;
use hulse_model::paths::ledgers::ROOT;
use metadata_client::MetadataClient;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Where clients and operators run.
pub const CLIENT_HOST: Ipv4Addr = host(1);
pub const BUCKET_HOST: Ipv4Addr = host(2);

const fn host(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, number as u8)
}

/// A standalone broker or a cluster.
pub struct Site {
    pub number: usize,
    /// The brokers come first.
    pub machines: Vec<Machine>,
    /// Only a cluster has one.
    pub metadata: Option<MetadataServer>,
    /// Held while a disk is damaged or replaced, so that no entry loses two copies.
    pub repairs: tokio::sync::Mutex<usize>,
    /// Held during a backup, a restore and a conversion, which no operator runs at the same time.
    pub maintenance: tokio::sync::Mutex<()>,
    pub disturbances: Disturbances,
}

impl Site {
    pub fn new(plan: &Plan, number: usize) -> Site {
        let is_cluster = plan.has(Switch::Cluster)
            && plan.edge() != Some(number)
            && (number == 0 || plan.choose("further clusters", &[true, false, false]));
        let ensemble = quorum(plan).ensemble as usize;
        let (brokers, bookies) = match is_cluster {
            true => (
                plan.choose("brokers", &[2, 2, 3, 4]),
                ensemble + plan.choose("spare bookies", &[0, 1, 2]),
            ),
            false => (1, 0),
        };
        let first = 20 * (number + 1);
        let brokers = (0..brokers).map(|it| Machine::new(Role::Broker, number, host(first + it)));
        let bookies =
            (10..10 + bookies).map(|it| Machine::new(Role::Bookie, number, host(first + it)));
        Site {
            number,
            machines: brokers.chain(bookies).collect(),
            metadata: is_cluster.then(|| {
                MetadataServer::new(
                    host(first + 19),
                    plan.session_timeout(),
                    plan.choose("watch values", &[false, true]),
                )
            }),
            repairs: Default::default(),
            maintenance: Default::default(),
            disturbances: Disturbances::default(),
        }
    }

    /// Its `clusterName`.
    pub fn name(&self) -> String {
        format!("site{}", self.number)
    }

    pub fn all(&self, role: Role) -> Vec<&Machine> {
        Vec::from_iter(self.machines.iter().filter(|it| it.role == role))
    }

    /// Its cluster record.
    pub fn urls(&self) -> serde_json::Value {
        serde_json::json!({
            "serviceUrl": self.url("http", WEB_PORT),
            "brokerServiceUrl": self.url("pulsar", BINARY_PORT),
        })
    }

    fn url(&self, scheme: &str, port: u16) -> String {
        let hosts = self.all(Role::Broker).into_iter();
        let hosts = Vec::from_iter(hosts.map(|it| format!("{}:{port}", it.host())));
        format!("{scheme}://{}", hosts.join(","))
    }

    /// Runs an operator's command on a new session with a cluster's metadata store.
    pub async fn command<T>(
        &self,
        run: impl AsyncFnOnce(&Store, &hulse_auto_recovery::Settings) -> T,
    ) -> T {
        let client = self.connect();
        let result = run(&Store::new(client.clone(), ROOT), &settings::recovery()).await;
        client.close();
        result
    }

    /// What `hulse initialize-cluster-metadata` does.
    pub async fn initialize(&self) {
        let cluster = hulse_broker::NewCluster {
            name: self.name(),
            data: self.urls(),
            bundles: Some(2),
            coordinators: Some(2),
            bookkeeper_instance: Some(self.name()),
        };
        let client = self.connect();
        let result = hulse_broker::initialize_cluster(client.clone(), &cluster).await;
        result.expect("there are no faults yet");
        client.close();
    }

    /// Every key of the metadata store, read without any effect on a broker.
    pub fn metadata_keys(&self) -> Vec<(String, bytes::Bytes)> {
        match &self.metadata {
            Some(server) => server.keys(),
            None => disk::embedded_keys(&self.machines[0].disk()),
        }
    }

    fn connect(&self) -> Arc<MetadataClient> {
        MetadataClient::connect(self.metadata.clone().expect("the site is a cluster"))
    }
}
