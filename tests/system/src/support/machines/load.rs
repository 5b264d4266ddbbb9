//! The applications on the operator's computer. Each publishes to its topics all the time, and takes
//! the commands that `MachineLoad.java` describes.

use super::Machines;
use crate::support::java::{self, FAST_START, Program};
use anyhow::Result;
use xtask::client_setup;
use xtask::workspace::Workspace;

/// What the manual gives an application.
const CONNECTION: [&str; 3] = [
    "pulsar+ssl://a:6651,b:6651,c:6651",
    "cluster/admin/ca.pem",
    "shop.jwt",
];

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

pub fn java(workspace: &Workspace, machines: &Machines, timeouts: Timeouts) -> Result<Program> {
    let mut command = machines.command("java");
    command.args(FAST_START);
    command.args(["-cp", &java::build(workspace)?, "MachineLoad"]);
    started(Program::spawn(
        command.args(CONNECTION).arg(timeouts.name()),
    )?)
}

pub fn python(workspace: &Workspace, machines: &Machines) -> Result<Program> {
    let mut command = machines.command(client_setup::python(workspace, "python-new")?);
    command.arg(workspace.root.join("guests/python/machine_load.py"));
    started(Program::spawn(command.args(CONNECTION))?)
}

fn started(mut program: Program) -> Result<Program> {
    program.request("progress")?;
    Ok(program)
}
