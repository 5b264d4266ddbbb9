//! Records protocol transcripts of client scenarios into `conversations/recorded`.

use crate::stages::guests::page;
use crate::support::admin::get;
use crate::support::broker::Broker;
use crate::support::proxy::start_listening;
use anyhow::{Context, Result, bail, ensure};
use hulse_test_servers::free_port;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use xtask::client_setup::{CLIENTS, TestClient, prepare};
use xtask::run::run_checked;
use xtask::workspace::Workspace;

/// Timeout of one scenario.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// The scenario that kills its own broker, and the header line of its transcript.
const KILL_SCENARIO: (&str, &str) = ("kill_with_resend", "# the broker is killed\n");

/// Makes even small messages chunked. Used for scenarios with `chunks` in their name.
const SMALL_MESSAGES: &str = "maxMessageSize=2000";

/// Records each scenario with a new broker.
pub fn record(workspace: &Workspace, name: &str, scenarios: &[String]) -> Result<()> {
    let Some(name) = CLIENTS.into_iter().find(|known| *known == name) else {
        bail!(
            "unknown client '{name}'; expected one of {}",
            CLIENTS.join(", ")
        );
    };
    let hulse = workspace.hulse()?;
    let client = prepare(workspace, name)?;
    let keys = workspace.root.join("guests/keys");
    for scenario in scenarios {
        let recording = Recording {
            hulse: &hulse,
            folder: workspace.scratch("recording")?,
            client: &client,
            keys: &keys,
        };
        let settings: &[&str] = match scenario.contains("chunks") {
            true => &[SMALL_MESSAGES],
            false => &[],
        };
        let mut text: String = settings.iter().map(|set| format!("# {set}\n")).collect();
        text += &match scenario == KILL_SCENARIO.0 {
            true => recording.with_client_broker()?,
            false => recording.with_managed_broker(scenario, settings)?,
        };
        text += &std::fs::read_to_string(recording.folder.join("transcript"))?;
        let client = short_title(workspace, name, &text)?;
        let file = format!("conversations/recorded/{client}-{scenario}.txt");
        println!("{file}: {} lines", text.lines().count());
        std::fs::write(workspace.root.join(&file), text)?;
    }
    Ok(())
}

/// The setup for recording one scenario.
struct Recording<'a> {
    hulse: &'a Path,
    folder: PathBuf,
    client: &'a TestClient,
    keys: &'a Path,
}

impl Recording<'_> {
    /// Records against a broker started here. Returns header lines for the partitioned topics,
    /// which are created over HTTP and so bypass the recorder.
    fn with_managed_broker(&self, scenario: &str, settings: &[&str]) -> Result<String> {
        let broker = Broker::start_with(self.hulse, &self.folder.join("data"), settings)?;
        self.through_recorder(&broker.url, |url| {
            self.run_scenario([url, &broker.http], scenario)
        })?;
        let mut header = String::new();
        let base = "/admin/v2/persistent/public/default";
        let list = get(&broker.http, &format!("{base}/partitioned"))?.1;
        for topic in list.split('"').filter(|part| part.contains("://")) {
            let local = topic.rsplit('/').next().unwrap_or(topic);
            let response = get(&broker.http, &format!("{base}/{local}/partitions"))?.1;
            let number = response.split("\"partitions\":").nth(1).unwrap_or_default();
            let number: String = number.chars().take_while(char::is_ascii_digit).collect();
            writeln!(header, "# partitions {topic} {number}")?;
        }
        Ok(header)
    }

    /// Records a scenario in which the client starts and kills the broker. The client runs a
    /// wrapper script that puts the recorder's port in the ready line.
    fn with_client_broker(&self) -> Result<String> {
        let port = free_port()?;
        self.through_recorder(&format!("pulsar://127.0.0.1:{port}"), |url| {
            let proxy_port = url.rsplit(':').next().context("no port")?;
            let program = self.folder.join("hulse");
            let arguments = format!("\"${{@/#brokerServicePort=*/brokerServicePort={port}}}\"");
            let rewrite_port = format!("> >(exec sed -u 's/:{port}/:{proxy_port}/')");
            let hulse = self.hulse.display();
            let script = format!("#!/usr/bin/env bash\nexec {hulse} {arguments} {rewrite_port}\n");
            std::fs::write(&program, script)?;
            run_checked(Command::new("chmod").arg("+x").arg(&program), LONG_TIMEOUT)?;
            self.run_scenario(["--own", &program.to_string_lossy()], KILL_SCENARIO.0)
        })?;
        Ok(KILL_SCENARIO.1.to_owned())
    }

    fn run_scenario(&self, target_args: [&str; 2], scenario: &str) -> Result<()> {
        let mut command = Command::new(&self.client.program);
        command.args(&self.client.leading_args).args(target_args);
        command.arg(self.keys).arg(scenario);
        let output = run_checked(command.env("GUEST_SMALL", "1"), LONG_TIMEOUT)?;
        if !output.contains(&format!("ok {scenario}")) {
            bail!("{} did not pass {scenario}: {output:?}", self.client.name);
        }
        Ok(())
    }

    /// Calls `work` with the URL of a recorder in front of the broker `to`.
    fn through_recorder(&self, to: &str, work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
        let mut command = Command::new(self.hulse);
        command
            .args(["record", "--file"])
            .arg(self.folder.join("transcript"));
        let (mut recorder, url) = start_listening(&mut command, to)?;
        work(&url)?;
        let status = recorder.terminate()?;
        ensure!(status.success(), "the recorder ended with {status}");
        Ok(())
    }
}

/// A name such as `python-4.2`. Python clients use the version that their embedded C++ client
/// reports.
fn short_title(workspace: &Workspace, name: &str, recording: &str) -> Result<String> {
    let version = match name.starts_with("python") {
        true => recording
            .split("Pulsar-CPP-v")
            .nth(1)
            .unwrap_or_default()
            .to_owned(),
        false => {
            let title = page::title(workspace, name)?;
            title.rsplit(' ').next().unwrap_or_default().to_owned()
        }
    };
    let mut numbers = version.split('.');
    let (Some(major), Some(minor)) = (numbers.next(), numbers.next()) else {
        bail!("no version found for {name}");
    };
    let name = name.split('-').next().unwrap_or(name);
    Ok(format!("{name}-{major}.{minor}"))
}
