//! `cargo xtask test dist`: runs a broker from each package, unpacked by the system's tools outside
//! the checkout.

mod container;
mod start_scripts;

use crate::support::admin::get;
use crate::support::broker::Broker;
use crate::support::cluster::Store;
use anyhow::{Context, Result, ensure};
use container::{Container, NAMESPACES};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use xtask::dist::{Distribution, deb};
use xtask::report::Report;
use xtask::run::{BUILD_TIMEOUT, cargo, is_installed, run_captured, run_checked, untar};
use xtask::workspace::Workspace;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Free ports on the loopback interface, set as in a compose file.
const ON_FREE_PORTS: [(&str, &str); 3] = [
    ("PULSAR_PREFIX_bindAddress", "127.0.0.1"),
    ("PULSAR_PREFIX_brokerServicePort", "0"),
    ("PULSAR_PREFIX_webServicePort", "0"),
];

/// The command of the Testcontainers modules for Java and Go.
const TESTCONTAINERS: &str = "/pulsar/bin/apply-config-from-env.py /pulsar/conf/standalone.conf \
                              && bin/pulsar standalone --no-functions-worker -nss";

/// Options of `cargo xtask test dist`.
///
/// `--long` also installs the last commit with `cargo install --git`.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
}

/// Builds and tests all packages.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if options.long {
        report.step("cargo install --git", || cargo_install(workspace));
    }
    let packages = xtask::dist::build(workspace, &Distribution::new(workspace, "dist")?)?;
    report.step("the tarball runs", || tarball(&packages.tarball));
    match is_installed("dpkg-deb") {
        true => report.step("the Debian package runs", || debian(&packages.deb)),
        false => report.skip("the Debian package runs", "dpkg-deb is not on the PATH"),
    }
    let mut unshare = Command::new("unshare");
    if let Err(error) = run_checked(unshare.args(NAMESPACES).arg("true"), TIMEOUT) {
        report.skip("the image runs", &format!("no user namespaces: {error:#}"));
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let container = Container::unpack(&packages.image, directory.path())?;
    report.step("the image runs", || standalone(&container));
    report.step("the image has the tools of Apache's start scripts", || {
        start_scripts::tools(&container)
    });
    let name = "the image starts a cluster as Apache's chart and compose files do";
    match Store::Zookeeper.check_programs() {
        Ok(()) => report.step(name, || start_scripts::cluster(&container)),
        Err(reason) => report.skip(name, &format!("{reason:#}")),
    }
    Ok(())
}

/// Installs the last commit with `cargo install --git` and runs it.
fn cargo_install(workspace: &Workspace) -> Result<()> {
    let root = tempfile::tempdir()?;
    let mut install = cargo();
    install.args(["install", "--locked", "hulse", "--git"]);
    install
        .arg(format!("file://{}", workspace.root.display()))
        .arg("--root")
        .arg(root.path());
    run_checked(install.current_dir(root.path()), BUILD_TIMEOUT)?;
    serves_messages(&root.path().join("bin/hulse"), &["standalone"], root.path())
}

fn tarball(package: &Path) -> Result<()> {
    let root = tempfile::tempdir()?;
    untar(package, root.path())?;
    let name = package.file_name().unwrap_or_default().to_string_lossy();
    let hulse = root.path().join(name.replace(".tar.gz", "/hulse"));
    serves_messages(&hulse, &["standalone"], root.path())
}

/// Runs the unit's command line with its absolute paths moved to the unpacked files.
fn debian(package: &Path) -> Result<()> {
    let root = tempfile::tempdir()?;
    let dpkg =
        |arguments: [&Path; 3]| run_checked(Command::new("dpkg-deb").args(arguments), TIMEOUT);
    let name = dpkg(["--field".as_ref(), package, "Package".as_ref()])?;
    ensure!(name == "hulse\n", "the package is named {name}");
    let needs = dpkg(["--field".as_ref(), package, "Depends".as_ref()])?;
    ensure!(needs.contains("ca-certificates"), "it depends on {needs}");
    dpkg(["--extract".as_ref(), package, root.path()])?;
    let unit = std::fs::read_to_string(root.path().join(deb::UNIT))?;
    let start = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart=/"));
    let words = start.context("the unit has no ExecStart")?.split(' ');
    let words: Vec<&str> = words.map(|word| word.trim_start_matches('/')).collect();
    serves_messages(&root.path().join(words[0]), &words[1..], root.path())
}

/// Publishes, restarts the broker and consumes.
fn serves_messages(hulse: &Path, arguments: &[&str], directory: &Path) -> Result<()> {
    let mut start = Command::new(hulse);
    start
        .args(arguments)
        .envs(ON_FREE_PORTS)
        .current_dir(directory);
    let broker = Broker::start_command(&mut start)?;
    produce(Command::new(hulse), &broker)?;
    broker.stop()?;
    let broker = Broker::start_command(&mut start)?;
    consume(Command::new(hulse), &broker)?;
    broker.stop()
}

fn produce(mut hulse: Command, broker: &Broker) -> Result<()> {
    hulse.args([
        "produce",
        "t",
        "-m",
        "one",
        "-m",
        "two",
        "--url",
        &broker.url,
    ]);
    run_checked(&mut hulse, TIMEOUT).map(drop)
}

fn consume(mut hulse: Command, broker: &Broker) -> Result<()> {
    hulse.args([
        "consume",
        "t",
        "-s",
        "s",
        "-p",
        "Earliest",
        "-n",
        "2",
        "--url",
        &broker.url,
    ]);
    let output = run_checked(&mut hulse, TIMEOUT)?;
    ensure!(output == "one\ntwo\n", "consumed {output:?}");
    Ok(())
}

/// Starts the image with the Testcontainers command, then again with its default command.
fn standalone(image: &Container) -> Result<()> {
    let container = |words: &[&str]| {
        let mut command = image.command(words);
        command.envs(ON_FREE_PORTS);
        command
    };
    let log = image.root.join("tmp/log");
    let start = |command: &mut Command| {
        Broker::start_under(command, &log)
            .with_context(|| std::fs::read_to_string(&log).unwrap_or_default())
    };

    let mut command = container(&["/bin/bash", "-c", TESTCONTAINERS]);
    let broker = start(command.envs([
        ("clusterName", "from-env"),
        ("advertisedAddress", "127.0.0.1"),
    ]))?;
    let clusters = get(&broker.http, "/admin/v2/clusters")?.1;
    ensure!(clusters == r#"["from-env"]"#, "the clusters are {clusters}");
    produce(container(&["hulse"]), &broker)?;
    let admin = |words: [&str; 2]| {
        container(
            &[
                &["bin/pulsar-admin", "--admin-url", &broker.http],
                &words[..],
            ]
            .concat(),
        )
    };
    for (words, expected) in [
        (["brokers", "healthcheck"], "ok\n"),
        (["clusters", "list"], "from-env\n"),
    ] {
        let output = run_checked(&mut admin(words), TIMEOUT)?;
        ensure!(
            output == expected,
            "pulsar-admin {words:?} printed {output:?}"
        );
    }
    let script = "cd /; export PATH=/pulsar/bin:$PATH
        pulsar-admin --admin-url $0 topics create-subscription set-up -s s
        pulsar-client --url $1 produce set-up -m hello; pulsar-client --url $1 consume set-up -s s";
    let mut set_up = container(&["bash", "-ec", script, &broker.http, &broker.url]);
    let output = run_checked(&mut set_up, TIMEOUT)?;
    ensure!(output.contains("content:hello\n"), "{output}");
    let mut health_check = admin(["brokers", "healthcheck"]);
    let output = broker.stop_with_output()?;
    ensure!(
        output.contains("messaging service is ready"),
        "the broker printed {output:?}"
    );
    ensure!(
        !run_captured(&mut health_check, TIMEOUT)?.success,
        "a stopped broker is healthy"
    );

    let broker = start(&mut container(&image.list("Cmd")))?;
    consume(container(&["sh", "-c", "hulse \"$@\"", "sh"]), &broker)?;
    broker.stop()
}
