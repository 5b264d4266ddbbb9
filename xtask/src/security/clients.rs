//! Builds and runs the client programs.

use super::{Secrets, TIMEOUT};
use crate::client_setup;
use crate::cluster::FAST_START;
use crate::run::{LONG_TIMEOUT, is_installed, run_checked};
use crate::workspace::Workspace;
use anyhow::{Result, ensure};
use std::path::PathBuf;
use std::process::Command;

pub const NAMES: [&str; 4] = ["java", "python", "go", "rust"];

pub struct Client {
    pub name: &'static str,
    program: PathBuf,
    leading_args: Vec<String>,
}

impl Client {
    /// Returns `None` if the language is not installed.
    pub fn prepare(workspace: &Workspace, name: &'static str) -> Result<Option<Client>> {
        let (program, leading_args) = match name {
            "java" if is_installed("javac") => ("java".into(), java(workspace)?),
            "python" if is_installed("python3") => {
                let script = workspace.root.join("guests/python/security.py");
                (
                    client_setup::python(workspace, "python-new")?,
                    vec![script.display().to_string()],
                )
            }
            "go" if is_installed("go") => (go(workspace)?, Vec::new()),
            "rust" => (
                client_setup::rust_example(workspace, "security")?,
                Vec::new(),
            ),
            _ => return Ok(None),
        };
        Ok(Some(Client {
            name,
            program,
            leading_args,
        }))
    }

    /// The `pulsar` crate has no client certificates, and is built without its OAuth 2.0 feature.
    pub fn scenarios(&self) -> &'static [&'static str] {
        match self.name {
            "rust" => &["token", "basic", "forbidden", "refresh"],
            _ => &["token", "tls", "basic", "oauth2", "forbidden", "refresh"],
        }
    }

    /// Whether the client offers to refresh its token. Otherwise it has to reconnect.
    pub fn can_refresh(&self) -> bool {
        self.name != "rust"
    }

    /// Returns a line for each scenario.
    pub fn run(&self, url: &str, secrets: &Secrets, scenarios: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.program);
        command
            .args(&self.leading_args)
            .args([url, &secrets.path("")]);
        let output = run_checked(command.args(scenarios), TIMEOUT)?;
        let results = output
            .lines()
            .filter(|line| line.starts_with("ok ") || line.starts_with("FAILED "));
        ensure!(
            results.count() == scenarios.len(),
            "results are missing:\n{output}"
        );
        Ok(output)
    }
}

fn java(workspace: &Workspace) -> Result<Vec<String>> {
    let jars = format!("{}/*", client_setup::java_jars(workspace)?.display());
    let classes = workspace.client_cache().join("java-security");
    let mut javac = Command::new("javac");
    javac
        .args(FAST_START.map(|option| format!("-J{option}")))
        .args(["-Xlint:all", "-Werror", "-proc:none", "-cp", &jars, "-d"])
        .arg(&classes)
        .arg(
            workspace
                .root
                .join("guests/java-security/src/Security.java"),
        );
    run_checked(&mut javac, LONG_TIMEOUT)?;
    let class_path = format!("{jars}:{}", classes.display());
    let arguments = FAST_START
        .into_iter()
        .chain(["-cp", &class_path, "Security"]);
    Ok(arguments.map(str::to_owned).collect())
}

fn go(workspace: &Workspace) -> Result<PathBuf> {
    let program = workspace.client_cache().join("go/security");
    let go = |arguments: &[&str]| {
        let mut command = Command::new("go");
        // Another toolchain would be downloaded from outside the module proxy.
        command
            .args(arguments)
            .args(["-mod=readonly", "./security"])
            .envs([("GOTOOLCHAIN", "local"), ("GOWORK", "off")])
            .current_dir(workspace.root.join("guests/go"));
        run_checked(&mut command, LONG_TIMEOUT)
    };
    go(&["build", "-o", &program.to_string_lossy()])?;
    go(&["vet"])?;
    Ok(program)
}
