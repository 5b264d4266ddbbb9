//! Builds and runs the client programs.

use super::TIMEOUT;
use crate::support::java::FAST_START;
use crate::support::secrets::Secrets;
use anyhow::{Result, ensure};
use std::path::PathBuf;
use std::process::Command;
use xtask::client_setup;
use xtask::run::{LONG_TIMEOUT, is_installed, run_checked};
use xtask::workspace::Workspace;

pub const NAMES: [&str; 4] = ["java", "python", "go", "rust"];

pub struct Client {
    pub name: &'static str,
    /// The scenarios that the client supports.
    pub scenarios: Vec<&'static str>,
    program: PathBuf,
    leading_args: Vec<String>,
}

impl Client {
    /// Returns `None` if the language is not installed.
    pub fn prepare(
        workspace: &Workspace,
        name: &'static str,
        rust_oauth2: bool,
    ) -> Result<Option<Client>> {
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
                client_setup::rust_example(
                    workspace,
                    "security",
                    if rust_oauth2 { "oauth2" } else { "" },
                )?,
                Vec::new(),
            ),
            _ => return Ok(None),
        };
        let mut scenarios = vec!["token", "basic", "forbidden", "refresh"];
        scenarios.extend(match name {
            // The `pulsar` crate has neither client certificates nor lookups over HTTP.
            "rust" if rust_oauth2 => &["oauth2"][..],
            "rust" => &[],
            "java" => &["tls", "oauth2"],
            _ => &[
                "tls",
                "oauth2",
                "token-https",
                "tls-https",
                "basic-https",
                "oauth2-https",
            ],
        });
        Ok(Some(Client {
            name,
            scenarios,
            program,
            leading_args,
        }))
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
