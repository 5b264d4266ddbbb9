//! The applications on the operator's computer. Each publishes to its topics all the time, and takes
//! the commands that `MachineLoad.java` describes.

use super::{FIRST_HOSTS, Machines};
use crate::support::java::{self, FAST_START, Program};
use anyhow::Result;
use xtask::client_setup;
use xtask::workspace::Workspace;

/// What the manual gives an application.
const CREDENTIALS: [&str; 2] = ["my-cluster/admin/ca.pem", "shop.jwt"];

fn service_url(hosts: &[&str]) -> String {
    let addresses = Vec::from_iter(hosts.iter().map(|host| format!("{host}:6651")));
    format!("pulsar+ssl://{}", addresses.join(","))
}

/// A client's keepalive, connection timeout and backoff.
#[derive(Clone, Copy)]
pub enum Timeouts {
    /// As the manual recommends.
    Short,
    Default,
}

impl Timeouts {
    pub fn name(self) -> &'static str {
        match self {
            Timeouts::Short => "short",
            Timeouts::Default => "default",
        }
    }
}

/// `hosts` are those of its service URL.
pub fn java(
    workspace: &Workspace,
    machines: &Machines,
    hosts: &[&str],
    timeouts: Timeouts,
) -> Result<Program> {
    let mut command = machines.command("java");
    command.args(FAST_START);
    command.args(["-cp", &java::build(workspace)?, "MachineLoad"]);
    command.arg(service_url(hosts)).args(CREDENTIALS);
    command.args([timeouts.name(), &format!("java-{}", hosts.len())]);
    started(Program::spawn(&mut command)?)
}

pub fn python(workspace: &Workspace, machines: &Machines) -> Result<Program> {
    let mut command = machines.command(client_setup::python(workspace, "python-new")?);
    command.arg(workspace.root.join("guests/python/machine_load.py"));
    started(Program::spawn(
        command.arg(service_url(&FIRST_HOSTS)).args(CREDENTIALS),
    )?)
}

fn started(mut program: Program) -> Result<Program> {
    program.request("progress")?;
    Ok(program)
}
