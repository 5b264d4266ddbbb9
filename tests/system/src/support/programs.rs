//! Builds the program that runs each client. All take a service URL and the commands of
//! `tests/client-driver`.

use super::java::{FAST_START, Program};
use super::pulsar::Endpoints;
use anyhow::{Context, Result};
use std::ffi::OsString;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;
use xtask::{client_setup, prepare};

/// A command line without the service URL.
pub struct CommandLine(pub Vec<OsString>);

impl CommandLine {
    /// Starts the program in the directory of the test key pairs.
    pub fn start(&self, workspace: &Workspace, broker: &Endpoints) -> Result<Program> {
        let mut command = Command::new(&self.0[0]);
        command.args(&self.0[1..]).arg(&broker.url);
        Program::spawn(command.current_dir(workspace.root.join("guests/keys")))
    }
}

/// `hulse-client`.
pub fn hulse_client(workspace: &Workspace) -> Result<CommandLine> {
    Ok(CommandLine(vec![
        workspace.program("hulse-client-driver")?.into(),
    ]))
}

/// The `pulsar` crate.
pub fn pulsar_crate(workspace: &Workspace, is_optimized: bool) -> Result<CommandLine> {
    let profile: &[&str] = if is_optimized { &["--release"] } else { &[] };
    let programs =
        client_setup::build_rust(workspace, &[&["--example", "load"], profile].concat())?;
    Ok(CommandLine(vec![programs.join("examples/load").into()]))
}

/// The Go client.
pub fn go(workspace: &Workspace) -> Result<CommandLine> {
    let program = client_setup::go(workspace, "./load", "load")?;
    let mut vet = Command::new("go");
    vet.args(["vet", "-mod=readonly", "./load"]);
    vet.envs([("GOTOOLCHAIN", "local"), ("GOWORK", "off")]);
    run_checked(
        vet.current_dir(workspace.root.join("guests/go")),
        LONG_TIMEOUT,
    )?;
    Ok(CommandLine(vec![program.into()]))
}

/// The Java client, with the JVM's optimizing compiler or with a fast start.
pub fn java(workspace: &Workspace, is_optimized: bool) -> Result<CommandLine> {
    // The client leaves Protobuf to the application.
    let mut jars = std::fs::read_dir(prepare::pulsar_jars(workspace)?)?.flatten();
    let protobuf = jars
        .find(|jar| {
            jar.file_name()
                .to_string_lossy()
                .starts_with("protobuf-java-3")
        })
        .context("Apache Pulsar's jars do not include protobuf-java")?;
    let client = client_setup::java(workspace)?;
    let libraries = format!("{client}:{}", protobuf.path().display());
    let classes = workspace.client_cache().join("java-peer");
    let mut javac = Command::new("javac");
    javac.args(FAST_START.map(|option| format!("-J{option}")));
    javac.args(["-Xlint:all", "-Werror", "-proc:none"]);
    javac.args(["-cp", &libraries, "-d"]).arg(&classes);
    javac.args(["java-peer/src/Peer.java", "java-cluster/src/Commands.java"]);
    run_checked(
        javac.current_dir(workspace.root.join("guests")),
        LONG_TIMEOUT,
    )?;
    let class_path = format!("{}:{libraries}", classes.display());
    let options = if is_optimized { &[] } else { &FAST_START[..] };
    let words = [&["java"], options, &["-cp", &class_path, "Peer"]].concat();
    Ok(CommandLine(words.into_iter().map(Into::into).collect()))
}
