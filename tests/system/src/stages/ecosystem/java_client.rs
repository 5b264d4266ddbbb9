//! The scenarios in `guests/java` on the current release of the Java client.

use super::Missing;
use crate::stages::guests::page::ROWS;
use crate::support::broker::RestartableBroker;
use crate::support::java::FAST_START;
use crate::support::pulsar::fetch_current;
use anyhow::{Context, Result, ensure};
use std::process::Command;
use xtask::client_setup;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// Fails unless every scenario passes, and they include each row of the compatibility matrix.
pub fn run(workspace: &Workspace) -> Result<()> {
    let (java, jars) = fetch_current(workspace).context(Missing("Pulsar 5"))?;
    let python = client_setup::prepare(workspace, "python-new");
    let python = python.context(Missing("the Python client"))?;
    let broker = RestartableBroker::start(workspace, "ecosystem/java-5", &[])?;
    let endpoints = broker.endpoints();
    let (sources, classes) = (
        workspace.root.join("guests/java/src"),
        workspace.scratch("ecosystem/java-5/classes")?,
    );
    let mut javac = Command::new(java.with_file_name("javac"));
    javac.args(FAST_START.map(|option| format!("-J{option}")));
    javac.args(["-proc:none", "-sourcepath", ".", "-cp", &jars, "Guest.java"]);
    run_checked(
        javac.arg("-d").arg(&classes).current_dir(sources),
        LONG_TIMEOUT,
    )?;

    let run = |command: &mut Command, target: [&str; 2], only: &[&str]| {
        command.args(target).arg(workspace.root.join("guests/keys"));
        run_checked(command.args(only).env("GUEST_TOGETHER", "2"), LONG_TIMEOUT)
    };
    let class_path = format!("{jars}:{}", classes.display());
    let run_java = |target| {
        let mut command = Command::new(&java);
        command.args(FAST_START).args(["-cp", &class_path, "Guest"]);
        run(&mut command, target, &[])
    };
    let (web, hulse) = (
        format!("http://{}", endpoints.web),
        workspace.hulse()?.display().to_string(),
    );
    let shared = [endpoints.url.as_str(), &web];
    // Java's `together` fails unless the Python client does its share.
    let mut peer = Command::new(python.program);
    peer.args(python.leading_args);
    let output = std::thread::scope(|scope| {
        scope.spawn(|| run(&mut peer, shared, &["together"]).inspect_err(|it| println!("{it:#}")));
        run_java(shared)
    })? + &run_java(["--own", &hulse])?;
    let passed = Vec::from_iter(output.lines().filter_map(|line| line.strip_prefix("ok ")));
    for (_, scenario) in ROWS {
        ensure!(passed.contains(&scenario), "{scenario} did not run");
    }
    println!("{} scenarios", passed.len());
    Ok(())
}
