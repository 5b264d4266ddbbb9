//! Clusters of either broker, and a namespace that is replicated between them over links that can be
//! cut.

use crate::support::{Broker, run_apache};
use hulse_admin_compare::http::call;
use hulse_test_servers::{CLUSTER_NAME, MetadataKind, Proxy, Storage, free_port};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// A generous timeout that only a failing test reaches. Apache Pulsar waits up to a minute between
/// attempts to reconnect.
pub const TIMEOUT: Duration = Duration::from_secs(150);

const FREQUENT_SNAPSHOTS: &str = "replicatedSubscriptionsSnapshotFrequencyMillis=50";

/// Polls until `condition` holds.
#[track_caller]
pub fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    hulse_test_servers::wait_until(TIMEOUT, condition).expect(what);
}

fn unique_name(prefix: &str) -> String {
    format!("{prefix}-{:08x}", uuid::Uuid::new_v4().as_fields().0)
}

/// A running cluster.
pub struct Region {
    pub name: String,
    /// `HOST:PORT` of the binary protocol.
    pub binary: String,
    /// `HOST:PORT` of the admin API.
    web: String,
    servers: Servers,
}

enum Servers {
    Standalone(Option<Broker>, TempDir),
    /// The brokers come first, so that they stop first.
    Cluster {
        brokers: Vec<hulse_test_servers::Broker>,
        _storage: Storage,
    },
    /// With its directory, unless it was running already.
    Apache(Option<TempDir>),
}

impl Region {
    fn on_free_ports(name: String, servers: Servers) -> Region {
        let address = || format!("127.0.0.1:{}", free_port().unwrap());
        let mut region = Region {
            name,
            binary: address(),
            web: address(),
            servers,
        };
        region.start();
        region
    }

    /// `hulse standalone`. The name is unique, because Apache Pulsar caches its connections by name.
    pub fn hulse() -> Region {
        let servers = Servers::Standalone(None, tempfile::tempdir().unwrap());
        Region::on_free_ports(unique_name("hulse"), servers)
    }

    /// Two `hulse broker` on ZooKeeper and Apache's bookies.
    pub fn hulse_cluster() -> Region {
        let storage = Storage::shared(MetadataKind::ZooKeeper).unwrap();
        let binary = env!("CARGO_BIN_EXE_hulse").as_ref();
        let start = || (storage.metadata).start_hulse_broker(binary, &[FREQUENT_SNAPSHOTS]);
        let brokers = vec![start().unwrap(), start().unwrap()];
        Region {
            name: CLUSTER_NAME.to_owned(),
            binary: brokers[0].server.address().to_owned(),
            web: brokers[0].http.replace("http://", ""),
            servers: Servers::Cluster {
                brokers,
                _storage: storage,
            },
        }
    }

    /// The Apache Pulsar standalone that the environment names, or else a new one.
    pub fn apache() -> Region {
        let variable = |name| std::env::var(name).ok();
        match variable("HULSE_TEST_SERVICE_URL").zip(variable("HULSE_TEST_ADMIN_URL")) {
            Some((url, web)) => Region {
                name: "standalone".to_owned(),
                binary: url.replace("pulsar://", ""),
                web: web.replace("http://", ""),
                servers: Servers::Apache(None),
            },
            None => Region::own_apache(),
        }
    }

    /// An Apache Pulsar standalone that may be killed.
    pub fn own_apache() -> Region {
        let servers = Servers::Apache(Some(tempfile::tempdir().unwrap()));
        Region::on_free_ports("standalone".to_owned(), servers)
    }

    pub fn is_apache(&self) -> bool {
        matches!(self.servers, Servers::Apache(_))
    }

    fn start(&mut self) {
        let port = |address: &str| address.replace("127.0.0.1:", "");
        let settings = [
            format!("clusterName={}", self.name),
            format!("brokerServicePort={}", port(&self.binary)),
            format!("webServicePort={}", port(&self.web)),
            FREQUENT_SNAPSHOTS.to_owned(),
        ];
        let settings = settings.each_ref().map(String::as_str);
        match &mut self.servers {
            Servers::Standalone(broker, data) => {
                *broker = Some(Broker::start(data.path(), &settings))
            }
            Servers::Apache(Some(data)) => assert!(run_apache("start", data.path(), &settings)),
            _ => panic!("{} cannot be started", self.name),
        }
    }

    /// `kill -9`, and a start on the same data and ports.
    pub fn kill_and_restart(&mut self) {
        match &mut self.servers {
            Servers::Standalone(broker, _) => broker.take().unwrap().kill(),
            Servers::Apache(Some(data)) => assert!(run_apache("kill", data.path(), &[])),
            _ => panic!("{} cannot be killed", self.name),
        }
        self.start();
    }

    /// Kills a standalone, and returns a copy of its data.
    pub fn back_up(&mut self) -> TempDir {
        let Servers::Standalone(broker, data) = &mut self.servers else {
            panic!("{} has no data directory", self.name);
        };
        broker.take().unwrap().kill();
        let backup = tempfile::tempdir().unwrap();
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(data.path().join(".")).arg(backup.path());
        assert!(copy.status().unwrap().success());
        self.start();
        backup
    }

    /// Kills a standalone, and starts it on a backup.
    pub fn restore(&mut self, backup: TempDir) {
        self.servers = Servers::Standalone(None, backup);
        self.start();
    }

    /// Sends a request, follows redirects and returns the status and body.
    pub fn call(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let mut url = format!("http://{}{path}", self.web);
        loop {
            let rest = url.trim_start_matches("http://");
            let (address, path) = rest.split_at(rest.find('/').unwrap());
            let response = call(address, method, path, body).unwrap();
            match response.headers.iter().find(|(name, _)| name == "location") {
                Some((_, location)) if response.status == 307 => url = location.clone(),
                _ => return (response.status, response.body),
            }
        }
    }

    /// Calls `/admin/v2/PATH`, which must succeed.
    #[track_caller]
    pub fn admin(&self, method: &str, path: &str, body: &Value) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let (status, response) = self.call(method, &format!("/admin/v2/{path}"), &body);
        assert!(
            status < 300,
            "{}: {method} {path}: {status} {response}",
            self.name
        );
    }

    /// The statistics of a topic; null while they are unavailable.
    pub fn stats(&self, topic: &str) -> Value {
        let path = format!("/admin/v2/{}/stats", topic.replace("://", "/"));
        serde_json::from_str(&self.call("GET", &path, "").1).unwrap_or_default()
    }

    /// Hands a topic's bundle to the other broker of a cluster.
    pub fn move_bundle(&self, topic: &str) {
        let Servers::Cluster { brokers, .. } = &self.servers else {
            panic!("{} has one broker", self.name);
        };
        let lookup = format!("/lookup/v2/topic/{}", topic.replace("://", "/"));
        let owner = self.call("GET", &lookup, "").1;
        let other = brokers.iter().find(|it| !owner.contains(&it.url)).unwrap();
        let bundle = self.call("GET", &format!("{lookup}/bundle"), "").1;
        let namespace = topic.replace("persistent://", "");
        let (namespace, id) = (
            namespace.rsplit_once('/').unwrap().0,
            other.http.replace("http://", ""),
        );
        let mut command =
            crate::support::hulse(&["namespaces", "unload", namespace, "--url", &other.http]);
        command.args(["--bundle", bundle.trim_matches('"'), "--to", &id]);
        crate::support::text(crate::support::run(&mut command));
        assert!(self.call("GET", &lookup, "").1.contains(&other.url));
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        if let Servers::Apache(Some(data)) = &self.servers {
            run_apache("kill", data.path(), &[]);
        }
    }
}

/// Regions with separate configuration stores that know each other, and a namespace with
/// deduplication in each.
pub struct Mesh {
    pub regions: Vec<Region>,
    pub namespace: String,
    /// The topic `t` of the namespace.
    pub topic: String,
    /// By the indexes of the sending and the receiving region.
    links: BTreeMap<(usize, usize), Proxy>,
}

impl Mesh {
    /// The namespace is not replicated yet.
    pub fn new(regions: Vec<Region>) -> Mesh {
        let tenant = unique_name("geo");
        let namespace = format!("{tenant}/n");
        let names: Vec<&str> = regions.iter().map(|region| &region.name[..]).collect();
        let mut links = BTreeMap::new();
        for (from, region) in regions.iter().enumerate() {
            for (to, remote) in regions.iter().enumerate().filter(|(to, _)| *to != from) {
                let link = Proxy::start(&remote.binary).unwrap();
                let record = json!({
                    "serviceUrl": format!("http://{}", remote.web),
                    "brokerServiceUrl": format!("pulsar://{}", link.address()),
                });
                region.admin("PUT", &format!("clusters/{}", remote.name), &record);
                links.insert((from, to), link);
            }
            let allowed = json!({"adminRoles": [], "allowedClusters": names});
            region.admin("PUT", &format!("tenants/{tenant}"), &allowed);
            let policies = json!({
                "replication_clusters": [region.name],
                "deduplicationEnabled": true,
            });
            region.admin("PUT", &format!("namespaces/{namespace}"), &policies);
        }
        Mesh {
            topic: format!("persistent://{namespace}/t"),
            regions,
            namespace,
            links,
        }
    }

    /// Like `new`, with the namespace replicated and the subscription `all` in every region.
    pub fn replicated(regions: Vec<Region>) -> Mesh {
        let mesh = Mesh::new(regions);
        for region in &mesh.regions {
            mesh.create_subscription(region, "all");
        }
        mesh.start_replication();
        mesh
    }

    pub fn create_subscription(&self, region: &Region, name: &str) {
        let path = format!("persistent/{}/t/subscription/{name}", self.namespace);
        region.admin("PUT", &path, &Value::Null);
    }

    /// Lists all regions in each one's policy, and waits until the topic's replicators are connected.
    pub fn start_replication(&self) {
        let names: Value = self.regions.iter().map(|region| &region.name[..]).collect();
        for region in &self.regions {
            let path = format!("namespaces/{}/replication", self.namespace);
            region.admin("POST", &path, &names);
        }
        for (from, to) in self.links.keys() {
            wait_until("a replicator connects", || {
                self.replicator(*from, *to)["connected"] == true
            });
        }
    }

    /// The statistics of a replicator of the topic.
    pub fn replicator(&self, from: usize, to: usize) -> Value {
        self.regions[from].stats(&self.topic)["replication"][&self.regions[to].name].take()
    }

    /// Waits until no replicator of the topic has a backlog.
    pub fn wait_until_replicated(&self) {
        for (from, to) in self.links.keys() {
            wait_until("a replicator has no backlog", || {
                self.replicator(*from, *to)["replicationBacklog"] == 0
            });
        }
    }

    /// The ledger and entry id up to which a subscription of the topic is acknowledged.
    pub fn mark_delete(&self, region: &Region, name: &str) -> (i64, i64) {
        let path = format!("/admin/v2/persistent/{}/t/internalStats", self.namespace);
        let stats: Value = serde_json::from_str(&region.call("GET", &path, "").1).unwrap();
        let position = stats["cursors"][name]["markDeletePosition"].as_str();
        let (ledger, entry) = position.unwrap_or("-1:-1").split_once(':').unwrap();
        (ledger.parse().unwrap(), entry.parse().unwrap())
    }

    /// Whether a subscription of the topic exists and has only markers in its backlog.
    pub fn is_consumed(&self, region: &Region, name: &str) -> bool {
        let (ledger, acked) = self.mark_delete(region, name);
        let topic = format!("/admin/v2/persistent/{}/t", self.namespace);
        let entries = (acked + 1..).map(|entry| {
            let path = format!("{topic}/ledger/{ledger}/entry/{entry}");
            call(&region.web, "GET", &path, "").unwrap()
        });
        let is_marker = |(name, _): &(String, String)| name == "x-pulsar-marker-type";
        acked >= 0
            && (entries.take_while(|entry| entry.status == 200))
                .all(|entry| entry.headers.iter().any(is_marker))
    }

    pub fn link(&self, from: usize, to: usize) -> &Proxy {
        &self.links[&(from, to)]
    }
}

impl Drop for Mesh {
    /// A region that outlives the test would try to reach the others for ever.
    fn drop(&mut self) {
        let path = format!("/admin/v2/namespaces/{}/replication", self.namespace);
        for region in &self.regions {
            let _ = call(
                &region.web,
                "POST",
                &path,
                &json!([region.name]).to_string(),
            );
        }
    }
}
