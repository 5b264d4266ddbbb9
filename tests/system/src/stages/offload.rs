//! `cargo xtask test offload`: a standalone broker against MinIO, with either side killed.

pub mod pulsar_reader;

use super::cluster;
use crate::support::admin::call_url;
use crate::support::broker::{self, Broker};
use crate::support::offload::{self, LARGE, Messages, Topic, hold_upload, wait_for_objects};
use anyhow::{Context, Result, anyhow, ensure};
use hulse_test_servers::{MetadataKind, Minio, Proxy, Storage};
use serde_json::json;
use std::path::PathBuf;
use xtask::prepare::minio_binary;
use xtask::report::Report;
use xtask::run::is_installed;
use xtask::workspace::Workspace;

const SMALL: Messages = Messages {
    count: 60,
    bytes: 50_000,
};

/// Options of `cargo xtask test offload`.
#[derive(clap::Args)]
pub struct Options {
    /// Test two brokers on ZooKeeper and bookies instead, as the stage `cluster` also does.
    #[arg(long)]
    cluster: bool,
}

type Scenario = fn(&mut Setup<'_>) -> Result<()>;

/// Each leaves the bucket empty.
const SCENARIOS: [(&str, Scenario); 6] = [
    ("Pulsar's reader reads the objects", pulsar_reads),
    ("the broker is killed in an upload", broker_killed),
    ("MinIO is killed in an upload", store_killed),
    ("an unreachable store stalls the read", store_unreachable),
    ("a damaged object stalls the read", object_damaged),
    ("a policy names its own endpoint and key", own_endpoint),
];

/// Runs all scenarios, up to the first that fails.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let hulse = workspace.hulse()?;
    let minio = match minio_binary() {
        Ok(binary) => binary,
        Err(reason) => {
            report.skip("offload: all tests", &format!("{reason:#}"));
            return Ok(());
        }
    };
    if options.cluster {
        let storage = Storage::shared(MetadataKind::ZooKeeper)?;
        let run = || cluster::offload::run(&storage.metadata, &hulse, &minio);
        report.step("offload: a cluster", run);
        return Ok(());
    }
    let minio = Minio::start(&minio)?;
    let mut setup = Setup {
        workspace,
        proxy: Proxy::start(minio.server.address())?,
        directory: workspace.scratch("offload")?,
        broker: None,
        hulse,
        minio,
    };
    setup.restart_broker()?;
    let has_java = is_installed("javac") && is_installed("mvn");
    if !has_java {
        report.skip(
            &format!("offload: {}", SCENARIOS[0].0),
            "it needs a JDK and Maven",
        );
    }
    let mut has_failed = false;
    for (name, scenario) in SCENARIOS.into_iter().skip(usize::from(!has_java)) {
        report.step(&format!("offload: {name}"), || {
            ensure!(!has_failed, "an earlier scenario failed");
            scenario(&mut setup).inspect_err(|_| has_failed = true)
        });
    }
    Ok(())
}

struct Setup<'a> {
    workspace: &'a Workspace,
    hulse: PathBuf,
    directory: PathBuf,
    broker: Option<Broker>,
    /// The broker's own endpoint. Policies may also name MinIO's.
    proxy: Proxy,
    minio: Minio,
}

impl Setup<'_> {
    /// Kills the broker and starts it again, with empty caches.
    fn restart_broker(&mut self) -> Result<()> {
        self.broker = None;
        let mut command = broker::on_free_ports(&self.hulse, &self.directory.join("data"));
        let mut settings = offload::settings(self.proxy.address());
        settings.push(format!(
            "hulse.offloadAllowedEndpoints={}",
            self.minio.url()
        ));
        // Offloaded entries must not be skipped even so.
        settings.push("autoSkipNonRecoverableData=true".to_owned());
        command.args(settings.iter().flat_map(|setting| ["--set", setting]));
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.log_path())?;
        self.broker = Some(Broker::spawn(command.stderr(log))?);
        Ok(())
    }

    fn log_path(&self) -> PathBuf {
        self.directory.join("broker.log")
    }

    fn topic(&self, name: &str) -> Result<Topic> {
        let Broker { url, http, .. } = self.broker.as_ref().context("no broker runs")?;
        Ok(Topic::new(
            &self.hulse,
            url,
            http,
            &format!("public/default/{name}"),
        ))
    }

    /// A topic whose only ledger is offloaded, and no longer on the broker's disk.
    fn offloaded_topic(&mut self, name: &str) -> Result<Topic> {
        let topic = self.topic(name)?;
        topic.fill(SMALL)?;
        topic.offload()?;
        topic.wait_for_status("SUCCESS")?;
        topic.wait_until_offloaded()?;
        // The broker reports the deletion before it has stored it, and a kill would keep the copy.
        topic.call("PUT", "/unload", "")?;
        self.restart_broker()?;
        self.topic(name)
    }

    fn delete(&self, topic: &Topic) -> Result<()> {
        topic.call("DELETE", "?force=true", "")?;
        let objects = self.minio.objects();
        ensure!(objects.is_empty(), "the deletion left {objects:?}");
        Ok(())
    }

    /// Reads the topic. The read must stall for `cause`, and finish without a gap after `repair`.
    fn expect_stall(
        &mut self,
        topic: &Topic,
        cause: &str,
        repair: impl FnOnce(&mut Minio) -> Result<()>,
    ) -> Result<()> {
        std::thread::scope(|scope| {
            let consumer = scope.spawn(|| topic.expect("s", SMALL));
            let stalled = topic.wait_until_stalled(cause);
            repair(&mut self.minio)?;
            stalled.and(
                consumer
                    .join()
                    .map_err(|_| anyhow!("the consumer panicked"))?,
            )
        })?;
        self.delete(topic)
    }
}

fn pulsar_reads(setup: &mut Setup<'_>) -> Result<()> {
    let topic = setup.topic("format")?;
    topic.fill(LARGE)?;
    topic.offload()?;
    topic.wait_for_status("SUCCESS")?;
    wait_for_objects(&setup.minio, 2)?;
    let key = &setup.minio.objects()[0];
    LARGE.check(&pulsar_reader::read(setup.workspace, &setup.minio, key)?)?;
    topic.call("DELETE", "/truncate", "")?;
    wait_for_objects(&setup.minio, 0)
}

fn broker_killed(setup: &mut Setup<'_>) -> Result<()> {
    let topic = setup.topic("broker-killed")?;
    topic.fill(LARGE)?;
    let policy = json!({"managedLedgerOffloadThresholdInBytes": 0}).to_string();
    let set_threshold = || topic.call("POST", "/offloadPolicies", &policy).map(drop);
    hold_upload(&setup.minio, &setup.proxy, set_threshold)?;
    setup.broker = None;
    setup.proxy.cut();
    setup.proxy.heal();
    // No client loads the topic.
    setup.restart_broker()?;
    wait_for_objects(&setup.minio, 2)?;
    let topic = setup.topic("broker-killed")?;
    topic.wait_until_offloaded()?;
    topic.expect("s", LARGE)?;
    setup.delete(&topic)
}

fn store_killed(setup: &mut Setup<'_>) -> Result<()> {
    let topic = setup.topic("store-killed")?;
    topic.fill(LARGE)?;
    hold_upload(&setup.minio, &setup.proxy, || topic.offload())?;
    let second = topic.offload().err().map(|error| error.to_string());
    ensure!(
        second.is_some_and(|text| text.contains(" 409 ")),
        "a second request was accepted"
    );
    setup.minio.server.kill()?;
    setup.proxy.heal();
    let error = topic.wait_for_status("ERROR")?;
    ensure!(error.contains("the object store failed"), "{error}");
    topic.expect("local", LARGE)?;
    // The broker keeps trying to abort the upload, and must not succeed before the check.
    setup.proxy.cut();
    setup.minio.server.restart()?;
    ensure!(setup.minio.open_uploads() == 1, "MinIO has lost the upload");
    setup.proxy.heal();
    topic.offload()?;
    topic.wait_for_status("SUCCESS")?;
    wait_for_objects(&setup.minio, 2)?;
    topic.expect("offloaded", LARGE)?;
    setup.delete(&topic)
}

fn store_unreachable(setup: &mut Setup<'_>) -> Result<()> {
    let topic = setup.offloaded_topic("unreachable")?;
    setup.minio.server.kill()?;
    setup.expect_stall(&topic, "the object store failed", |minio| {
        minio.server.restart()
    })
}

fn object_damaged(setup: &mut Setup<'_>) -> Result<()> {
    let topic = setup.offloaded_topic("damaged")?;
    let key = setup.minio.objects().remove(0);
    let [intact, damaged] =
        ["intact", "damaged"].map(|name| setup.directory.join(name).display().to_string());
    setup.minio.curl(&key, &["--output", &intact])?;
    let mut bytes = std::fs::read(&intact)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&damaged, bytes)?;
    setup.minio.curl(&key, &["--upload-file", &damaged])?;
    let restore = |minio: &mut Minio| minio.curl(&key, &["--upload-file", &intact]);
    setup.expect_stall(&topic, "does not match its checksum", restore)
}

fn own_endpoint(setup: &mut Setup<'_>) -> Result<()> {
    let topic = setup.topic("own-endpoint")?;
    topic.fill(SMALL)?;
    setup.proxy.cut();
    let mut policy = json!({
        "managedLedgerOffloadDriver": "aws-s3",
        "s3ManagedLedgerOffloadBucket": Minio::BUCKET,
        "s3ManagedLedgerOffloadServiceEndpoint": setup.minio.url(),
        "s3ManagedLedgerOffloadCredentialId": Minio::KEY_ID,
    });
    let mut errors = String::new();
    for (secret, status) in [("test-key-wrong", "ERROR"), (Minio::SECRET, "SUCCESS")] {
        policy["s3ManagedLedgerOffloadCredentialSecret"] = json!(secret);
        topic.call("POST", "/offloadPolicies", &policy.to_string())?;
        topic.offload()?;
        errors += &topic.wait_for_status(status)?;
    }
    ensure!(errors.contains("SignatureDoesNotMatch"), "{errors}");
    topic.expect("s", SMALL)?;
    setup.delete(&topic)?;
    let http = &setup.broker.as_ref().context("no broker runs")?.http;
    let configuration = call_url(
        format!("{http}/admin/v2/brokers/configuration/runtime"),
        "GET",
        "",
    )?;
    let shown = errors + &std::fs::read_to_string(setup.log_path())? + &configuration.to_string();
    let leak = shown.lines().find(|line| line.contains("test-key"));
    ensure!(leak.is_none(), "credentials are shown: {leak:?}");
    Ok(())
}
