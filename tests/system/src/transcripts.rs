//! Records protocol transcripts of client scenarios into `conversations/recorded`.

use crate::broker::Broker;
use crate::client_setup::{CLIENTS, TestClient, prepare};
use crate::clients;
use crate::pulsar::free_port;
use crate::run::run_checked;
use crate::status::get;
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail};
use std::fmt::Write;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Timeout of one scenario.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// The scenario that kills its own broker, and the header line of its transcript.
const KILL_SCENARIO: (&str, &str) = ("kill_with_resend", "# the broker is killed\n");

/// Makes even small messages chunked. Used for scenarios with `chunks` in their name.
const SMALL_MESSAGES: &str = "maxMessageSize=2000";

/// Records each scenario with a new broker.
pub fn record(
    workspace: &Workspace,
    hulse: Option<PathBuf>,
    name: &str,
    scenarios: &[String],
) -> Result<()> {
    let Some(name) = CLIENTS.into_iter().find(|known| *known == name) else {
        bail!(
            "unknown client '{name}'; expected one of {}",
            CLIENTS.join(", ")
        );
    };
    let hulse = match hulse {
        Some(program) => program.canonicalize()?,
        None => {
            workspace.build_binaries()?;
            workspace.binary("hulse")
        }
    };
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
        let recorder = self.recorder(&broker.url, free_port()?)?;
        self.run_scenario([&recorder.url, &broker.http], scenario)?;
        recorder.stop()?;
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
        let (port, proxy_port) = (free_port()?, free_port()?);
        let program = self.folder.join("hulse");
        let arguments = format!("\"${{@/#brokerServicePort=*/brokerServicePort={port}}}\"");
        let rewrite_port = format!("> >(exec sed -u 's/:{port}/:{proxy_port}/')");
        let hulse = self.hulse.display();
        let script = format!("#!/usr/bin/env bash\nexec {hulse} {arguments} {rewrite_port}\n");
        std::fs::write(&program, script)?;
        run_checked(Command::new("chmod").arg("+x").arg(&program), LONG_TIMEOUT)?;
        let recorder = self.recorder(&format!("pulsar://127.0.0.1:{port}"), proxy_port)?;
        self.run_scenario(["--own", &program.to_string_lossy()], KILL_SCENARIO.0)?;
        recorder.stop()?;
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

    fn recorder(&self, to: &str, port: u16) -> Result<Recorder> {
        let address = format!("127.0.0.1:{port}");
        let mut command = Command::new(self.hulse);
        command.args(["record", "--listen", &address, "--to", to, "--file"]);
        let mut child = command
            .arg(self.folder.join("transcript"))
            .stderr(Stdio::piped())
            .spawn()?;
        let errors = child.stderr.take().context("no standard error")?;
        let recorder = Recorder {
            child,
            url: format!("pulsar://{address}"),
        };
        let mut errors = BufReader::new(errors);
        let mut line = String::new();
        errors.read_line(&mut line)?;
        if !line.starts_with("Recording") {
            bail!("the recorder did not start: {line}");
        }
        std::thread::spawn(move || std::io::copy(&mut errors, &mut std::io::sink()));
        Ok(recorder)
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
            let title = clients::title(workspace, name)?;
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

/// A running `hulse record`; killed when dropped.
struct Recorder {
    child: Child,
    url: String,
}

impl Recorder {
    fn stop(mut self) -> Result<()> {
        let mut kill = Command::new("kill");
        run_checked(kill.arg(self.child.id().to_string()), LONG_TIMEOUT)?;
        let status = self.child.wait()?;
        match status.success() {
            true => Ok(()),
            false => bail!("the recorder ended with {status}"),
        }
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
