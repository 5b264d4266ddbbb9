//! An Apache Pulsar of our own, from the kit in `oracle/`.

use crate::place::Place;
use crate::report::Report;
use crate::run::{is_there, must};
use anyhow::{Context, Result};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The jars of Pulsar are some 330 MB.
const LONG: Duration = Duration::from_secs(900);

/// For a tool of ours.
const SHORT: Duration = Duration::from_secs(60);

/// A Pulsar for the time of a comparison; stopped when dropped.
pub struct Pulsar {
    kit: PathBuf,
    directory: PathBuf,
    /// `pulsar://127.0.0.1:PORT`
    pub url: String,
    /// `127.0.0.1:PORT`
    pub web: String,
}

/// Whether Pulsar can run here; if not, the report says why `what` is skipped.
pub fn can_run(what: &str, report: &mut Report) -> bool {
    let missing = ["java", "mvn", "curl", "bc"]
        .into_iter()
        .find(|program| !is_there(program));
    if let Some(program) = missing {
        let why = format!("{program} is needed to run Apache Pulsar and is not on the PATH");
        report.skip(what, &why);
    }
    missing.is_none()
}

impl Pulsar {
    /// Starts one, with these settings over those in `oracle/standalone.conf`.
    pub fn start(place: &Place, settings: &[&str]) -> Result<Pulsar> {
        let [binary, web] = [free_port()?, free_port()?];
        let pulsar = Pulsar {
            kit: place.root.join("oracle/pulsar"),
            directory: place.scratch("oracle-pulsar")?,
            url: format!("pulsar://127.0.0.1:{binary}"),
            web: format!("127.0.0.1:{web}"),
        };
        let ports = [
            format!("brokerServicePort={binary}"),
            format!("webServicePort={web}"),
        ];
        let mut command = kit(&pulsar.kit, "start", &pulsar.directory);
        let said = must(command.args(ports).args(settings), LONG)
            .context("Apache Pulsar did not start")?;
        println!("Apache Pulsar 4.0.8: {}", said.trim());
        Ok(pulsar)
    }

    /// Its process.
    pub fn pid(&self) -> Result<u32> {
        let file = self.directory.join("pid");
        let text = std::fs::read_to_string(&file)
            .with_context(|| format!("{} cannot be read", file.display()))?;
        Ok(text.trim().parse()?)
    }

    /// Its `pulsar-perf`, pointed at any broker.
    pub fn perf(&self, url: &str, web: &str) -> Command {
        let mut command = kit(&self.kit, "perf", &self.directory);
        command.env("URL", url).env("WEB", format!("http://{web}"));
        // Its histograms and what four producers have under way do not always fit into the kit's 512 MB.
        command.env("HEAP", "2g");
        command
    }
}

impl Drop for Pulsar {
    fn drop(&mut self) {
        // It has nothing that is worth a gentle end.
        let mut command = kit(&self.kit, "kill", &self.directory);
        if let Err(problem) = must(&mut command, SHORT) {
            eprintln!(
                "Apache Pulsar in {} did not end: {problem:#}",
                self.directory.display()
            );
        }
    }
}

/// Fetches its jars, unless they are there. The kit does so whatever it is asked for; a stop of nobody is the least.
pub fn fetch(place: &Place) -> Result<()> {
    let directory = place.scratch("oracle-fetching")?;
    let mut command = kit(&place.root.join("oracle/pulsar"), "stop", &directory);
    must(&mut command, LONG).map(drop)
}

fn kit(kit: &Path, task: &str, directory: &Path) -> Command {
    let mut command = Command::new(kit);
    command.arg(task).arg(directory);
    command
}

/// A port that nobody has just now.
pub fn free_port() -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    Ok(listener.local_addr()?.port())
}
