//! `cargo xtask test check-client`: runs `hulse lens check-client` on the clients in `guests/` and on
//! `hulse-client`, and compares the results with the recorded ones.

use super::guests::page;
use crate::support::java::FAST_START;
use crate::support::programs;
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use xtask::client_setup::{self, CLIENTS};
use xtask::report::Report;
use xtask::run::run_captured;
use xtask::workspace::Workspace;

/// The failures of each client: client, scenario and kind. A client passes all other scenarios.
const RECORDED: &str = "guests/check-client.tsv";

const HULSE_CLIENT: &str = "hulse-client";

const HEADING: &str = "\n## Unusual broker behaviour\n";

const TIMEOUT: Duration = Duration::from_secs(1800);

/// Scenario names with the kinds of their failures.
type Failures = BTreeMap<String, String>;

/// Options of `cargo xtask test check-client`.
///
/// `--long` runs all clients and more fuzz cases. The default is hulse-client and the Java client.
/// With `--hulse`, the hulse-client-driver beside that binary is used if there is one.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Only these: hulse-client, or a client named as for `test guests --only`.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Records the results in guests/check-client.tsv and docs/reference/clients.md.
    #[arg(long)]
    write: bool,
}

/// Checks the clients at the same time, because they mostly wait.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let known = [&[HULSE_CLIENT], &CLIENTS[..]].concat();
    for name in &options.only {
        ensure!(
            known.contains(&name.as_str()),
            "unknown client '{name}'; expected one of {}",
            known.join(", ")
        );
    }
    let is_wanted = |name: &&str| match options.only.is_empty() {
        true => options.long || [HULSE_CLIENT, "java"].contains(name),
        false => options.only.iter().any(|it| it == name),
    };
    let hulse = workspace.hulse()?;
    let mut recorded = read_recorded(workspace)?;
    let mut clients = Vec::new();
    for name in known.into_iter().filter(is_wanted) {
        match echo_program(workspace, name, workspace.given_hulse.as_deref()) {
            Ok(program) => clients.push(Client {
                name,
                hulse: &hulse,
                program,
            }),
            Err(error) if name == HULSE_CLIENT => return Err(error),
            Err(error) => report.skip(&format!("check-client {name}"), &format!("{error:#}")),
        }
    }
    let results: Vec<_> = std::thread::scope(|scope| {
        let checks = clients
            .iter()
            .map(|client| scope.spawn(|| client.check(&[])));
        let fuzzing = clients
            .iter()
            .map(|client| scope.spawn(|| client.fuzz(options.long)));
        let (checks, fuzzing) = (Vec::from_iter(checks), Vec::from_iter(fuzzing));
        let threads = checks.into_iter().zip(fuzzing);
        threads
            .map(|(check, fuzz)| (check.join(), fuzz.join()))
            .collect()
    });
    for (client, results) in clients.iter().zip(results) {
        let (Ok(checked), Ok(fuzzed)) = results else {
            bail!("checking {} panicked", client.name);
        };
        report.step(&format!("check-client {}", client.name), || {
            let (found, output) = checked?;
            ensure!(client.name != HULSE_CLIENT || found.is_empty(), "{output}");
            let leak = found.get("corrupt-batch").map(String::as_str);
            ensure!(client.name != "java" || leak == Some("leaked-permits"), "the known leak was not found:\n{output}");
            let expected = recorded.entry(client.name.to_owned()).or_default();
            if options.write {
                *expected = found.clone();
            }
            // The kind is not compared: a broken client may crash on one run and stall on the next.
            ensure!(
                found.keys().eq(expected.keys()),
                "expected the failures {:?}; 'cargo xtask test check-client --write' records these:\n{output}",
                expected.keys()
            );
            Ok(())
        });
        if let Some(fuzzed) = fuzzed {
            report.step(&format!("check-client --fuzz {}", client.name), || fuzzed);
        }
    }
    match options.write {
        true => write_recorded(workspace, &recorded),
        false => Ok(()),
    }
}

struct Client<'a> {
    name: &'static str,
    hulse: &'a Path,
    program: Vec<OsString>,
}

impl Client<'_> {
    /// Returns the failures and the text report.
    fn check(&self, options: &[&str]) -> Result<(Failures, String)> {
        let mut command = Command::new(self.hulse);
        command
            .args(["lens", "check-client"])
            .args(options)
            .arg("--")
            .args(&self.program);
        let outcome = run_captured(&mut command, TIMEOUT)?;
        let failures = outcome.output.lines().filter_map(|line| {
            let mut fields = line.strip_prefix("FAILED ")?.split(": ");
            Some((fields.next()?.to_owned(), fields.next()?.to_owned()))
        });
        let failures: Failures = failures.collect();
        ensure!(
            outcome.output.ends_with(" failed\n") && outcome.success == failures.is_empty(),
            "{}{}",
            outcome.output,
            outcome.errors
        );
        Ok((failures, outcome.output))
    }

    /// Fuzzing must find nothing in `hulse-client`, and shrink the Java client's leak to one batch.
    fn fuzz(&self, is_long: bool) -> Option<Result<()>> {
        match self.name {
            HULSE_CLIENT => {
                let checked = self.check(&["--fuzz", "--runs", if is_long { "200" } else { "5" }]);
                Some(checked.and_then(|(failures, output)| {
                    ensure!(failures.is_empty(), "{output}");
                    Ok(())
                }))
            }
            // Each failed session costs a JVM start.
            "java" if is_long => {
                let scenarios = "messages,batches,cut,close-consumer,corrupt-batch";
                let checked = self.check(&["--fuzz", "--seed", "1", "--only", scenarios]);
                Some(checked.and_then(|(_, output)| {
                    let steps = output
                        .lines()
                        .find_map(|line| line.strip_prefix("  steps: "));
                    let is_one_batch = |it: &str| {
                        it.starts_with("corrupt-batch ")
                            && it.ends_with(" count=1")
                            && !it.contains(',')
                    };
                    ensure!(
                        steps.is_some_and(is_one_batch),
                        "the leak was not shrunk to one batch:\n{output}"
                    );
                    Ok(())
                }))
            }
            _ => None,
        }
    }
}

/// Builds a client's echo program and returns its command line.
pub fn echo_program(
    workspace: &Workspace,
    name: &'static str,
    hulse: Option<&Path>,
) -> Result<Vec<OsString>> {
    Ok(match name {
        HULSE_CLIENT => {
            // A driver that was built with the given binary saves a build.
            let built = hulse.map(|hulse| hulse.with_file_name("hulse-client-driver"));
            let driver = match built.filter(|driver| driver.exists()) {
                Some(driver) => vec![driver.into()],
                None => programs::hulse_client(workspace)?.0,
            };
            [driver, vec!["echo".into()]].concat()
        }
        "java" => {
            let class_path = client_setup::java(workspace)?;
            let words = [&["java"], &FAST_START[..], &["-cp", &class_path, "Echo"]].concat();
            words.into_iter().map(Into::into).collect()
        }
        "go" => vec![client_setup::go(workspace, "./echo", "echo")?.into()],
        "rust" => vec![client_setup::rust_example(workspace, "echo", "")?.into()],
        "node" => {
            let guest = PathBuf::from(client_setup::node(workspace)?);
            vec!["node".into(), guest.with_file_name("echo.js").into()]
        }
        _ => {
            let script = workspace.root.join("guests/python/echo.py");
            vec![client_setup::python(workspace, name)?.into(), script.into()]
        }
    })
}

fn read_recorded(workspace: &Workspace) -> Result<BTreeMap<String, Failures>> {
    let text = std::fs::read_to_string(workspace.root.join(RECORDED)).context(RECORDED)?;
    let mut recorded = BTreeMap::<String, Failures>::new();
    for line in text.lines().skip(1) {
        let [client, scenario, kind] = line.split('\t').collect::<Vec<_>>()[..] else {
            bail!("{RECORDED}: expected three columns in {line:?}");
        };
        recorded
            .entry(client.to_owned())
            .or_default()
            .insert(scenario.to_owned(), kind.to_owned());
    }
    Ok(recorded)
}

fn write_recorded(workspace: &Workspace, recorded: &BTreeMap<String, Failures>) -> Result<()> {
    let mut text = String::from("client\tscenario\tfailure\n");
    for (client, failures) in recorded {
        for (scenario, kind) in failures {
            text += &format!("{client}\t{scenario}\t{kind}\n");
        }
    }
    std::fs::write(workspace.root.join(RECORDED), text)?;
    let path = workspace.root.join("docs/reference/clients.md");
    let page = std::fs::read_to_string(&path)?;
    let before = page.split(HEADING).next().unwrap_or_default();
    Ok(std::fs::write(
        path,
        before.to_owned() + &section(workspace)?,
    )?)
}

/// The last section of docs/reference/clients.md, from the recorded results.
pub fn section(workspace: &Workspace) -> Result<String> {
    let recorded = read_recorded(workspace)?;
    let mut text = format!(
        "{HEADING}\nThe failures that [`hulse lens check-client`](../use/testing-clients.md) finds. Every \
         client passes the scenarios that are not\nlisted. The broker is scripted, so these are \
         properties of the clients. `cargo xtask test check-client --long --write` records them.\n\n| | \
         `{HULSE_CLIENT}` |"
    );
    for client in CLIENTS {
        text += &format!(" {} |", page::title(workspace, client)?);
    }
    text += &format!("\n|{}\n", " --- |".repeat(CLIENTS.len() + 2));
    let mut scenarios: Vec<&String> = recorded.values().flat_map(Failures::keys).collect();
    scenarios.sort();
    scenarios.dedup();
    for scenario in scenarios {
        text += &format!("| `{scenario}` |");
        for client in [&[HULSE_CLIENT], &CLIENTS[..]].concat() {
            let kind = recorded
                .get(client)
                .and_then(|failures| failures.get(scenario));
            text += &kind.map_or(" ok |".to_owned(), |kind| format!(" **{kind}** |"));
        }
        text.push('\n');
    }
    Ok(text)
}
