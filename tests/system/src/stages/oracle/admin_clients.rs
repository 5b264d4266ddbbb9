//! Runs the same scenarios against Apache Pulsar and Hulse through Pulsar's Java admin client and
//! the Go admin library, and compares what the clients return.

use crate::support::pulsar::Endpoints;
use anyhow::{Context, Result, anyhow, ensure};
use hulse_admin_compare::{ClientOutput, Differences};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, is_installed, run_checked};
use xtask::workspace::Workspace;

/// The accepted differences, with their reasons.
const ACCEPTED: &str = "docs/reference/differences/admin-clients.tsv";

/// Timeout of one scenario against one broker.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(300);

/// A built scenario program.
struct Program {
    name: &'static str,
    executable: OsString,
    leading_args: Vec<String>,
}

/// Fails on a difference that is not accepted, and on an accepted one that no longer exists.
pub fn compare(workspace: &Workspace, pulsar: &Endpoints, hulse: &Endpoints) -> Result<()> {
    let table = std::fs::read_to_string(workspace.root.join(ACCEPTED))?;
    let accepted = Differences::parse(&table).map_err(|reason| anyhow!("{ACCEPTED}: {reason}"))?;
    let outputs = workspace.scratch("oracle-admin-clients")?;
    // A reference that is already running keeps the tenants of earlier runs.
    let run = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let mut matched = BTreeSet::new();
    let mut problems = Vec::new();
    for program in [build_java(workspace)?, build_go(workspace)?] {
        let tenant = format!("{}{run}", program.name);
        let (expected, found) = std::thread::scope(|scope| {
            let expected = scope.spawn(|| program.run("pulsar", pulsar, &tenant, &outputs));
            let found = program.run("hulse", hulse, &tenant, &outputs);
            (expected.join(), found)
        });
        let expected = expected.map_err(|_| anyhow!("the run against Pulsar panicked"))??;
        let calls = expected.compare(&found?);
        println!("{} calls through the {} client", calls.len(), program.name);
        for (name, found) in calls {
            let left = accepted.unexplained(&name, found, &mut matched);
            problems.extend(left.iter().map(|mismatch| format!("{name}: {mismatch}")));
        }
    }
    problems.extend(
        accepted
            .stale(&matched)
            .iter()
            .map(|row| format!("no longer differs: `{}` `{}`", row.call, row.field)),
    );
    ensure!(
        problems.is_empty(),
        "{} fields disagree with {ACCEPTED} (the full results are in {}):\n{}",
        problems.len(),
        outputs.display(),
        problems.join("\n")
    );
    Ok(())
}

impl Program {
    /// Runs the scenario and keeps its output in `outputs`.
    fn run(
        &self,
        broker: &str,
        endpoints: &Endpoints,
        tenant: &str,
        outputs: &Path,
    ) -> Result<ClientOutput> {
        let mut command = Command::new(&self.executable);
        let web = format!("http://{}", endpoints.web);
        command
            .args(&self.leading_args)
            .args([&endpoints.url, &web, tenant]);
        let context = || format!("the {} scenario against {broker}", self.name);
        let text = run_checked(&mut command, SCENARIO_TIMEOUT).with_context(context)?;
        std::fs::write(outputs.join(format!("{}-{broker}.txt", self.name)), &text)?;
        ClientOutput::parse(&text).map_err(|reason| anyhow!("{}: {reason}", context()))
    }
}

/// Compiles the Java scenario against the reference's jars, with all lints as errors.
fn build_java(workspace: &Workspace) -> Result<Program> {
    let jars = format!("{}/*", prepare::pulsar_jars(workspace)?.display());
    let classes = workspace.scratch("oracle-java-admin")?;
    let mut javac = Command::new("javac");
    javac
        .args(["-Xlint:all", "-Werror", "-proc:none", "-encoding", "UTF-8"])
        .args(["-cp", &jars, "-d"])
        .arg(&classes);
    for source in std::fs::read_dir(workspace.root.join("guests/java-admin/src"))? {
        javac.arg(source?.path());
    }
    run_checked(&mut javac, LONG_TIMEOUT)?;
    let class_path = format!("{}:{jars}", classes.display());
    let leading_args = [
        // The optimizing compiler costs more than it saves in so short a run.
        "-XX:TieredStopAtLevel=1",
        // The jars' logging configuration writes to standard output.
        "-Dslf4j.provider=org.slf4j.helpers.NOP_FallbackServiceProvider",
        "-cp",
        &class_path,
        "AdminScenario",
    ];
    Ok(Program {
        name: "java",
        executable: "java".into(),
        leading_args: leading_args.map(str::to_owned).into(),
    })
}

/// Vets and builds the Go scenario.
fn build_go(workspace: &Workspace) -> Result<Program> {
    ensure!(
        is_installed("go"),
        "go is needed for the Go admin library and is not on the PATH"
    );
    let go = |verb: &str| {
        let mut command = Command::new("go");
        // Use only the installed Go toolchain; another would be downloaded from outside the module
        // proxy.
        command
            .args([verb, "-mod=readonly"])
            .envs([("GOTOOLCHAIN", "local"), ("GOWORK", "off")])
            .current_dir(workspace.root.join("guests/go-admin"));
        command
    };
    let executable = workspace.client_cache().join("go-admin/scenario");
    run_checked(go("build").arg("-o").arg(&executable), LONG_TIMEOUT)?;
    run_checked(&mut go("vet"), LONG_TIMEOUT)?;
    Ok(Program {
        name: "go",
        executable: executable.into(),
        leading_args: Vec::new(),
    })
}
