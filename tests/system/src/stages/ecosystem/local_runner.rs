//! Runs Apache Pulsar's LocalRunner on a broker that requires tokens, and reads what it writes.

use crate::support::broker::RestartableBroker;
use crate::support::java::{self, FAST_START, Program};
use crate::support::pulsar::REFERENCE;
use crate::support::secrets::{PLUGINS, Secrets};
use anyhow::Result;
use hulse_test_servers::{Process, free_port};
use serde_json::Value;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use xtask::client_setup::maven_jars;
use xtask::prepare::pulsar_jars;
use xtask::workspace::Workspace;

/// A broker on which runners have only the permissions to produce and consume.
pub struct Runners {
    pub broker: RestartableBroker,
    /// What `guests/functions/pom.xml` names.
    pub jars: PathBuf,
    /// The runners' working directory, with their logs.
    pub directory: PathBuf,
    class_path: String,
    secrets: Secrets,
    reader: Program,
}

impl Runners {
    /// Compiles `guests/functions` and starts the broker.
    pub fn new(workspace: &Workspace, part: &str) -> Result<Runners> {
        let jars = maven_jars(workspace, "functions", REFERENCE)?;
        let pulsar = format!("{}/*", pulsar_jars(workspace)?.display());
        let programs = java::compile(workspace, "functions", &pulsar)?;
        let directory = workspace.scratch(&format!("ecosystem/{part}"))?;
        let secrets = Secrets::new(&directory)?;
        let settings = secrets.broker_settings([free_port()?, free_port()?]);
        let mut settings = Vec::from_iter(settings.iter().map(String::as_str));
        // No subscription keeps a connector's offsets, or the messages that the tests read.
        settings.extend([
            "defaultRetentionTimeInMinutes=-1",
            "defaultRetentionSizeInMB=-1",
        ]);
        let broker =
            RestartableBroker::start(workspace, &format!("ecosystem/{part}/broker"), &settings)?;
        let endpoints = broker.endpoints();
        secrets.grant(&format!("http://{}", endpoints.web))?;
        let token = secrets.read("app.token")?;
        // Its log would go to the standard output.
        let no_log = "-Dslf4j.provider=org.slf4j.helpers.NOP_FallbackServiceProvider";
        let arguments = [no_log, "TopicReader", &endpoints.url, &token];
        let runner = jars.join(format!(
            "pulsar-functions-local-runner-original-{REFERENCE}.jar"
        ));
        Ok(Runners {
            reader: Program::start(&programs, &[&FAST_START[..], &arguments].concat())?,
            class_path: format!("{pulsar}:{}", runner.display()),
            broker,
            jars,
            directory,
            secrets,
        })
    }

    /// Starts a `function`, `source` or `sink` in `public/default`, and names it after its kind.
    pub fn start(&self, kind: &str, mut config: Value) -> Result<Process> {
        for (key, value) in [
            ("tenant", "public"),
            ("namespace", "default"),
            ("name", kind),
        ] {
            config[key] = value.into();
        }
        let endpoints = self.broker.endpoints();
        let mut java = Command::new("java");
        java.args(FAST_START).args(["-cp", &self.class_path]);
        java.arg(format!("-Djava.io.tmpdir={}", self.directory.display()));
        java.arg("org.apache.pulsar.functions.LocalRunner").args([
            format!("--{kind}Config={config}"),
            format!("--brokerServiceUrl={}", endpoints.url),
            format!("--webServiceUrl=http://{}", endpoints.web),
            format!("--clientAuthPlugin={PLUGINS}.AuthenticationToken"),
            format!(
                "--clientAuthParams=file://{}",
                self.secrets.path("app.token")
            ),
        ]);
        let log = self.directory.join(format!("{kind}.log"));
        let log = File::options().create(true).append(true).open(log)?;
        java.stdout(log.try_clone()?).stderr(log);
        Process::spawn(java.current_dir(&self.directory))
    }

    /// Waits for a topic's next message, and decodes it with its schema.
    pub fn next(&mut self, topic: &str) -> Result<Value> {
        Ok(self.reader.request(topic)?.parse()?)
    }

    /// The stats of a topic.
    pub fn stats(&self, topic: &str) -> Result<Value> {
        let web = self.broker.endpoints().web;
        let url = format!("http://{web}/admin/v2/persistent/public/default/{topic}/stats");
        Ok(self.secrets.request("GET", &url, "")?.body.parse()?)
    }
}
