//! Two brokers without plain ports, which also reach ZooKeeper and a bookie only over TLS.

use super::clients::Client;
use super::{TIMEOUT, pulsar_admin};
use crate::support::broker::Broker;
use crate::support::secrets::Secrets;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Metadata, MetadataKind, free_port, pem_key_store};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

const TOPICS: &str = "/admin/v2/persistent/public/default";

struct Member {
    _process: Broker,
    id: String,
    url: String,
    web: String,
}

pub fn run(workspace: &Workspace, hulse: &Path, secrets: &Secrets, java: &Client) -> Result<()> {
    let (metadata, store_url) = Metadata::start_with_tls(MetadataKind::ZooKeeper, &secrets.ca)?;
    let key_store = pem_key_store(&secrets.ca.issue("broker", &[]))?;
    let properties = format!(
        "zookeeper.client.secure=true\nzookeeper.ssl.keyStore.location={}\nzookeeper.ssl.trustStore.location={}\n",
        key_store.display(),
        secrets.path("ca.pem")
    );
    secrets.write("zookeeper.conf", properties)?;
    let mut initialize = Command::new(hulse);
    initialize
        .args([
            "initialize-cluster-metadata",
            "-c",
            "c",
            "-uw",
            "http://127.0.0.1:1",
        ])
        .args(["-md", &store_url, "-mscp", &secrets.path("zookeeper.conf")]);
    run_checked(&mut initialize, TIMEOUT)?;
    let _bookies = metadata.start_tls_bookies(1, &secrets.ca)?;
    let [first, second] = [1, 2].map(|number| start(hulse, secrets, &store_url, number));
    let (first, second) = (first?, second?);
    secrets.grant(&second.web)?;

    // The second broker has known the first since its own start.
    let place = |topic: &str, owner: &Member| -> Result<()> {
        let url = format!(
            "{}/lookup/v2/topic/persistent/public/default/{topic}/bundle",
            second.web
        );
        let bundle = secrets.request("GET", &url, "")?.body;
        let path = format!("/admin/v2/namespaces/public/default/{bundle}/unload");
        let mut url = format!("{}{path}?destinationBroker={}", second.web, owner.id);
        for _ in 0..5 {
            url = secrets.request("PUT", &url, "")?.location;
            if url.is_empty() {
                break;
            }
        }
        ensure!(url.is_empty(), "too many redirects to {url}");
        Ok(())
    };
    // Each of these four is in another bundle.
    place("java-token-partition-0", &first)?;
    place("java-token-partition-1", &second)?;
    place("java-dead_letter", &first)?;
    place("dead", &second)?;
    secrets.request(
        "PUT",
        &format!("{}{TOPICS}/java-token/partitions", first.web),
        "8",
    )?;
    let output = java.run(&second.url, secrets, &["token", "dead_letter"])?;
    ensure!(!output.contains("FAILED"), "{output}");

    for (topic, owner, other) in [
        ("java-dead_letter", &first, &second),
        ("dead", &second, &first),
    ] {
        let path = format!("{TOPICS}/{topic}/stats");
        let location = secrets
            .request("GET", &format!("{}{path}", other.web), "")?
            .location;
        ensure!(
            location.starts_with(&format!("{}{path}", owner.web)),
            "{topic} redirects to {location:?}"
        );
    }
    let url = format!("{}{TOPICS}/java-token/partitioned-stats", first.web);
    let stats: Value = serde_json::from_str(&secrets.request("GET", &url, "")?.body)?;
    let partitions = stats["partitions"].as_object().context("no partitions")?;
    let owners: BTreeSet<_> = partitions
        .values()
        .filter_map(|one| one["ownerBroker"].as_str())
        .collect();
    ensure!(owners.len() == 2 && stats["msgInCounter"] == 10, "{stats}");

    let token = format!("file://{}", secrets.path("app.token"));
    let mut admin = pulsar_admin(
        workspace,
        secrets,
        &first.web,
        "AuthenticationToken",
        &token,
    );
    let stats = run_checked(admin.args(["topics", "stats", "dead"]), TIMEOUT)?;
    ensure!(stats.contains(&second.id), "{stats}");
    for (arguments, url) in [
        (&["produce", "dead", "-m", "a"][..], &first.url),
        (&["lag", "dead"], &first.web),
    ] {
        let mut command = Command::new(hulse);
        command.args(arguments).args(["--url", url]);
        run_checked(command.args(secrets.hulse_options()), TIMEOUT)?;
    }
    let url = format!("{}/admin/v2/brokers/health", first.web);
    ensure!(
        secrets.request("GET", &url, "")?.body == "ok",
        "the health check failed"
    );
    Ok(())
}

fn start(hulse: &Path, secrets: &Secrets, store_url: &str, number: u32) -> Result<Member> {
    let [port, web_port] = [free_port()?, free_port()?];
    let mut settings = secrets.broker_settings([port, web_port]);
    let fixed = [
        "clusterName=c",
        "bindAddress=127.0.0.1",
        "brokerServicePort=",
        "webServicePort=",
        "managedLedgerDefaultEnsembleSize=1",
        "managedLedgerDefaultWriteQuorum=1",
        "managedLedgerDefaultAckQuorum=1",
        "brokerClientTlsEnabled=true",
        "tlsHostnameVerificationEnabled=true",
        "bookkeeperTLSClientAuthentication=true",
        "bookkeeper_tlsHostnameVerificationEnabled=true",
    ];
    settings.extend(fixed.map(str::to_owned));
    settings.push(format!("metadataStoreUrl={store_url}"));
    let files = [
        ("metadataStoreConfigPath", "zookeeper.conf"),
        ("brokerClientTrustCertsFilePath", "ca.pem"),
        ("bookkeeperTLSTrustCertsFilePath", "ca.pem"),
        ("bookkeeperTLSCertificateFilePath", "broker.cert.pem"),
        ("bookkeeperTLSKeyFilePath", "broker.key.pem"),
    ];
    settings.extend(files.map(|(key, name)| format!("{key}={}", secrets.path(name))));
    let mut command = Command::new(hulse);
    command
        .arg("broker")
        .args(settings.iter().flat_map(|setting| ["--set", setting]));
    let log = secrets.path(&format!("broker-{number}.log"));
    let process = Broker::start_logged(&mut command, Path::new(&log))?;
    Ok(Member {
        id: format!("localhost:{web_port}"),
        url: process.url.clone(),
        web: process.http.clone(),
        _process: process,
    })
}
