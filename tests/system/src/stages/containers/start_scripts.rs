//! The commands that Apache Pulsar's Helm chart and compose files run in the image.

use super::podman::Container;
use crate::stages::dist::{ON_FREE_PORTS, TIMEOUT, consume, produce};
use crate::support::admin::get;
use crate::support::broker::Broker;
use crate::support::eventually;
use anyhow::{Result, ensure};
use hulse_test_servers::{Metadata, MetadataKind, Server, free_port, pem_key_store};
use hulse_util::tls::test_certificates::TestCa;
use std::process::Command;
use xtask::run::run_captured;

/// A script, and a part of its output or, if it must fail, of its errors.
type Case = (&'static str, Result<&'static str, &'static str>);

#[rustfmt::skip]
const WITHOUT_SERVERS: &[Case] = &[
    ("test $(grep -c '^-----BEGIN CERTIFICATE-----$' /etc/ssl/certs/ca-certificates.crt) -gt 50", Ok("")),
    ("cd /tmp; touch a b; timeout 9 nohup diff a b; mv a c; ls c", Ok("c")),
    ("nslookup -timeout=1 bookies | grep Name | wc -l", Ok("2")),
    ("nslookup nobody", Err("cannot find nobody")),
    ("nslookup -type=SRV bookies", Err("supports only")),
    ("bin/pulsar tokens create-secret-key --output /tmp/key
      bin/pulsar tokens create --secret-key /tmp/key --subject a", Ok("eyJ")),
    ("touch /tmp/f; X_a=b bin/apply-config-from-env-with-prefix.py X_ /tmp/f; cat /tmp/f", Ok("a=b")),
    ("X_a=c bin/apply-config-from-env.py --prefix=X_ /tmp/f; cat /tmp/f", Ok("a=c")),
    ("X_a=d bin/apply-config-from-env.py /tmp/f --prefix X_; cat /tmp/f", Ok("a=d")),
    (r"printf '\357\273\277a=b' >/tmp/f; a=e bin/apply-config-from-env.py -- /tmp/f; cat /tmp/f", Ok("a=e")),
    ("bin/apply-config-from-env.py /tmp/f -p X_", Err("usage")),
    ("PULSAR_PREFIX_a='b;exit 1' bin/apply-config-from-env.py conf/pulsar_env.sh; bin/pulsar version", Ok("hulse")),
    ("export BOOKIE_CONF=/tmp/guarded zkEnableSecurity=true; cp conf/bookkeeper.conf $BOOKIE_CONF
      bin/apply-config-from-env.py $BOOKIE_CONF; bin/bookkeeper bookie", Err("must not be ignored")),
    ("bin/apply-config-from-env.py conf/zookeeper.conf", Err("Apache's image")),
    ("bin/generate-zookeeper-config.sh conf/zookeeper.conf", Err("images.zookeeper")),
    ("bin/pulsar zookeeper", Err("images.zookeeper")),
    ("bin/pulsar proxy", Err("images.proxy")),
    ("bin/pulsar autorecovery", Err("components.autorecovery=false")),
    ("bin/bookkeeper shell bookieformat -force", Err("hulse cluster rebuild")),
    ("bin/pulsar zookeeper-shell -server nobody deleteall /a", Err("supports only")),
    ("bin/pulsar zookeeper-shell -server nobody create /a value", Err("supports only")),
    ("bin/gen-yml-from-env.py other.yml", Err("cannot edit")),
    ("bin/pulsar-perf produce t", Err("hulse bench")),
    ("webServicePort=1 bin/pulsar-admin tenants list", Err("http://localhost:1:")),
    ("cp conf/client.conf /tmp/c; brokerServiceUrl=pulsar://127.0.0.1:2 bin/apply-config-from-env.py /tmp/c
      PULSAR_CLIENT_CONF=/tmp/c bin/pulsar-client produce t -m a", Err("127.0.0.1:2")),
];

/// In order. `$SECURE` is ZooKeeper's TLS port, and `$PLAIN` the other.
#[rustfmt::skip]
const INITIALIZATION: &[Case] = &[
    (r#"for it in client.secure=true ssl.keyStore.location=/own.pem ssl.trustStore.location=/ca.pem; do
          echo "PULSAR_EXTRA_OPTS=\"\$PULSAR_EXTRA_OPTS -Dzookeeper.$it\"" >>conf/pulsar_env.sh
          echo "BOOKIE_EXTRA_OPTS=\"\$BOOKIE_EXTRA_OPTS -Dzookeeper.$it\"" >>conf/bkenv.sh
        done
        bin/apply-config-from-env.py conf/bookkeeper.conf"#, Ok("")),
    ("bin/pulsar zookeeper-shell -r -server $SECURE ls /east", Err("/east does not exist")),
    ("bin/bookkeeper shell whatisinstanceid", Err("INSTANCEID")),
    ("bin/pulsar zookeeper-shell -server $SECURE create /east", Ok("Created /east")),
    ("bin/pulsar zookeeper-shell -server $SECURE create /east", Err("already exists")),
    ("bin/pulsar zookeeper-shell -server $SECURE ls /", Ok("[east, zookeeper]")),
    ("bin/bookkeeper shell initnewcluster >/tmp/id; bin/bookkeeper shell initnewcluster", Ok("-")),
    ("bin/watch-znode.py -z $PLAIN -p /done -e", Err("/done does not exist")),
    ("bin/pulsar initialize-cluster-metadata --cluster east --zookeeper $SECURE/east \
        --configuration-store $SECURE/east --web-service-url http://nobody:8080/", Ok("setup correctly")),
    ("bin/bookkeeper shell whatisinstanceid | diff - /tmp/id", Ok("")),
    ("bin/pulsar zookeeper-shell -server $SECURE get /east/admin/clusters/east", Ok("http://nobody:8080/")),
    ("for it in -c -c -e; do bin/watch-znode.py -z $PLAIN -p /done $it; done", Ok("")),
];

const BOOKIE: &str = "bin/watch-znode.py -z $PLAIN -p /done -w; exec bin/pulsar bookie";

const BROKER: &str = "export clusterName=east metadataStoreUrl=zk:$SECURE/east
    export managedLedgerDefault{EnsembleSize,WriteQuorum,AckQuorum}=1 statusFilePath=/pulsar/logs/up
    bin/apply-config-from-env.py conf/broker.conf
    bin/gen-yml-from-env.py conf/functions_worker.yml
    touch $statusFilePath
    exec bin/pulsar broker";

fn check(cases: &[Case], shell: impl Fn(&str) -> Command) -> Result<()> {
    for (script, expected) in cases {
        let outcome = run_captured(&mut shell(script), TIMEOUT)?;
        let (output, errors) = (&outcome.output, &outcome.errors);
        let is_right = match expected {
            Ok(text) => outcome.success && output.contains(text),
            Err(text) => !outcome.success && errors.contains(text),
        };
        ensure!(
            is_right,
            "{script}: expected {expected:?}\n{output}{errors}"
        );
    }
    Ok(())
}

/// The commands that need no server, and those that are refused.
pub fn tools(container: &Container) -> Result<()> {
    // In place of a name server.
    for (file, text) in [
        ("etc/nsswitch.conf", "hosts: files\n"),
        ("etc/host.conf", "multi on\n"),
        ("etc/hosts", "127.0.1.1 bookies\n127.0.1.2 bookies\n"),
    ] {
        std::fs::write(container.root.join(file), text)?;
    }
    check(WITHOUT_SERVERS, |it| container.command(&["sh", "-ec", it]))
}

/// Sets up a cluster below a path of a ZooKeeper that requires client certificates.
pub fn cluster(container: &Container) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let ca = TestCa::new(directory.path());
    let (zookeeper, secure) = Metadata::start_with_tls(MetadataKind::ZooKeeper, &ca)?;
    let secure = secure.trim_start_matches("zk:");
    let key_store = pem_key_store(&ca.issue("pod", &["127.0.0.1"]))?;
    std::fs::copy(key_store, container.root.join("own.pem"))?;
    std::fs::copy(ca.certificate_path(), container.root.join("ca.pem"))?;
    let (port, http_port) = (free_port()?.to_string(), free_port()?.to_string());
    let ledgers = format!("zk+hierarchical://{secure}/east/ledgers");
    let shell = |script: &str| {
        let mut command = container.command(&["sh", "-ec", script]);
        command.envs([
            ("SECURE", secure),
            ("PLAIN", zookeeper.servers[0].address()),
            ("metadataServiceUri", &ledgers),
            ("bookkeeperMetadataServiceUri", &ledgers),
            ("advertisedAddress", "127.0.0.1"),
            ("listeningInterface", "lo"),
            ("bookiePort", &port),
            ("httpServerEnabled", "true"),
            ("httpServerPort", &http_port),
            ("diskUsageThreshold", "0.999"),
        ]);
        command
    };

    let mut bookie = Server::of_command(shell(BOOKIE), "bookie".to_owned())?;
    bookie.wait_for_output("/done does not exist")?;
    check(INITIALIZATION, shell)?;
    bookie.wait_for_output("hulse is ready")?;
    let log = directory.path().join("log");
    let broker = Broker::start_logged(shell(BROKER).envs(ON_FREE_PORTS), &log)?;
    let bookie_http = format!("http://127.0.0.1:{http_port}");
    for (server, probe) in [
        (&bookie_http, "/api/v1/bookie/state"),
        (&bookie_http, "/api/v1/bookie/is_ready"),
        (&broker.http, "/status.html"),
    ] {
        eventually(|| {
            let (status, body) = get(server, probe)?;
            ensure!(status == 200, "{probe}: {status} {body}");
            Ok(())
        })?;
    }
    produce(container.command(&["hulse"]), &broker)?;
    consume(container.command(&["hulse"]), &broker)?;
    broker.stop()
}
