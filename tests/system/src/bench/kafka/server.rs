//! Runs one node of Apache Kafka, and its tools, from Maven's jars.

use crate::support::java::FAST_START;
use anyhow::{Context, Result};
use hulse_test_servers::{Server, free_port};
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, once, run_checked};
use xtask::workspace::Workspace;

const VERSION: &str = "4.4.0";

/// The options of `kafka-server-start.sh`, without remote JMX and the collector's log.
const JVM_OPTIONS: &str = "-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 \
    -Djava.awt.headless=true";

/// A broker and its controller in one process on loopback; killed on drop.
pub struct Kafka {
    pub server: Server,
    jars: PathBuf,
}

impl Kafka {
    /// Starts a node in a new directory. `settings` are further lines of `server.properties`.
    pub fn start(workspace: &Workspace, directory: &Path, settings: &str) -> Result<Kafka> {
        let jars = fetch(workspace)?;
        let [address, controller] =
            [free_port()?, free_port()?].map(|port| format!("127.0.0.1:{port}"));
        let file = directory.join("server.properties");
        // The long session outlasts a suspension, and the short delays free deleted topics soon.
        let properties = format!(
            "process.roles=broker,controller
            node.id=1
            listeners=PLAINTEXT://{address},CONTROLLER://{controller}
            advertised.listeners=PLAINTEXT://{address},CONTROLLER://{controller}
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@{controller}
            broker.session.timeout.ms=3600000
            offsets.topic.replication.factor=1
            group.initial.rebalance.delay.ms=0
            log.initial.task.delay.ms=1000
            log.segment.delete.delay.ms=1000
            log.dirs={}/data
            {settings}",
            directory.display()
        );
        std::fs::create_dir(directory)?;
        std::fs::write(&file, properties)?;
        let mut format = java(&jars);
        format.args(FAST_START);
        format.args(["kafka.tools.StorageTool", "format", "--config"]);
        format.arg(&file).arg("--cluster-id=aHVsc2UtYmVuY2gta2Fma2");
        run_checked(&mut format, LONG_TIMEOUT)?;
        let mut start = java(&jars);
        start.args(JVM_OPTIONS.split(' '));
        // The CPU time of a compiler thread cannot be read once it has ended.
        start.arg("-XX:-UseDynamicNumberOfCompilerThreads");
        start.args(["-Dlog4j2.level=INFO", "kafka.Kafka"]).arg(file);
        let mut server = Server::of_command(start, address)?;
        server.wait_for_output("Kafka Server started")?;
        Ok(Kafka { server, jars })
    }

    /// A command that runs a class of Kafka's tools on a topic of this node.
    pub fn tool(&self, class: &str, topic: &str) -> Command {
        let mut command = java(&self.jars);
        command.args(JVM_OPTIONS.split(' '));
        command.arg(format!("org.apache.kafka.tools.{class}"));
        command.args(["--bootstrap-server", self.server.address()]);
        command.args(["--topic", topic]);
        command
    }
}

fn java(jars: &Path) -> Command {
    let mut command = Command::new("java");
    command.arg("-cp").arg(jars.join("*"));
    command
}

fn fetch(workspace: &Workspace) -> Result<PathBuf> {
    let jars = prepare::cache()?.join(format!("kafka-{VERSION}"));
    let mut maven = Command::new("mvn");
    maven.args(["-B", "-q", "dependency:copy-dependencies", "-f"]);
    maven.arg(workspace.root.join("oracle/pom-kafka.xml"));
    maven.arg("-DincludeScope=runtime");
    maven.arg(format!("-Dkafka.version={VERSION}"));
    maven.arg(format!("-DoutputDirectory={}", jars.display()));
    once(&jars.join(".complete"), || {
        run_checked(&mut maven, LONG_TIMEOUT).map(drop)
    })
    .context("Apache Kafka could not be downloaded")?;
    Ok(jars)
}
