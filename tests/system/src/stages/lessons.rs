//! `cargo xtask test lessons`: runs the pages in docs/lessons as a reader would.
//!
//! All blocks of a page run in one shell, so that its variables and background jobs last. A `text`
//! block lists lines that the preceding block must print, as in the README's tour. No block may leave a warning.

use super::readme::{Block, blocks, compare};
use anyhow::{Context, Result, bail, ensure};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use xtask::report::Report;
use xtask::run::{is_installed, run_captured};
use xtask::workspace::Workspace;
use xtask::{client_setup, prepare};

/// Timeout of one lesson.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Printed after each block.
const SEPARATOR: &str = "-- end of the block --";

/// Runs after each block. The broker may be stopped or paused then.
const NOTE_WARNINGS: &str =
    "curl -s -m 1 127.0.0.1:8080/metrics | grep ^hulse_warnings >>warnings.txt || true";

/// A lesson would talk to another program that listens on one of its ports.
const PORTS: [u16; 10] = [6650, 6651, 6660, 8080, 8081, 3181, 3182, 3183, 12379, 12380];

/// Options of `cargo xtask test lessons`.
#[derive(clap::Args)]
pub struct Options {
    /// Only the lessons with these numbers.
    numbers: Vec<u32>,
}

/// Runs each lesson as a step.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let hulse = workspace.hulse()?;
    let mut pages = Vec::new();
    for entry in std::fs::read_dir(workspace.root.join("docs/lessons"))? {
        let path = entry?.path();
        let number = path
            .file_name()
            .and_then(|name| name.to_str()?.split_once('-')?.0.parse().ok());
        let number = number.filter(|it| options.numbers.is_empty() || options.numbers.contains(it));
        pages.extend(number.map(|number: u32| (number, path)));
    }
    ensure!(!pages.is_empty(), "there is no such lesson");
    pages.sort();
    for (number, page) in pages {
        let name = format!("every block of lesson {number}");
        let text = std::fs::read_to_string(page)?;
        match program_folders(workspace, &text) {
            Ok(folders) => report.step(&name, || run_page(workspace, &hulse, folders, &text)),
            Err(reason) => report.skip(&name, &format!("{reason:#}")),
        }
    }
    Ok(())
}

/// The folders to add to the `PATH` for a page.
fn program_folders(workspace: &Workspace, page: &str) -> Result<Vec<PathBuf>> {
    ensure!(is_installed("curl"), "needs curl");
    let mut programs = Vec::new();
    if page.contains("```python") {
        programs.push(client_setup::python(workspace, "python-new")?);
    }
    if page.contains("\netcd ") && !is_installed("etcd") {
        prepare::etcd()?;
        programs.push(prepare::cache()?.join("etcd-server/usr/bin/etcd"));
    }
    Ok(programs
        .iter()
        .filter_map(|program| program.parent().map(Path::to_owned))
        .collect())
}

fn run_page(
    workspace: &Workspace,
    hulse: &Path,
    mut folders: Vec<PathBuf>,
    page: &str,
) -> Result<()> {
    if let Some(port) = PORTS
        .iter()
        .find(|port| TcpStream::connect(("127.0.0.1", **port)).is_ok())
    {
        bail!("port {port} is in use");
    }
    let folder = workspace.scratch("lesson")?;
    std::fs::create_dir(folder.join("bin"))?;
    std::os::unix::fs::symlink(hulse, folder.join("bin/hulse"))?;
    folders.insert(0, folder.join("bin"));
    folders.extend(std::env::split_paths(
        &std::env::var_os("PATH").unwrap_or_default(),
    ));
    let blocks = blocks(page);
    // `timeout` ends the whole process group.
    let mut command = Command::new("timeout");
    command.arg(TIMEOUT.as_secs().to_string());
    command.args(["bash", "-euo", "pipefail", "-c", &script(&blocks)?]);
    command
        .env("PATH", std::env::join_paths(folders)?)
        // The machine's disk may be nearly full.
        .env("PULSAR_PREFIX_diskUsageThreshold", "0.999")
        .current_dir(&folder);
    let outcome = run_captured(&mut command, 2 * TIMEOUT)?;
    let mut outputs = outcome.output.split(SEPARATOR).peekable();
    let mut last = ("", "");
    for block in &blocks {
        if block.language == "text" {
            compare(last.0, last.1, &block.text)?;
            continue;
        }
        last = (
            &block.text,
            outputs.next().context("a block has no output")?,
        );
        let (output, errors, logs) = (last.1, &outcome.errors, folder.display());
        ensure!(
            outputs.peek().is_some(),
            "this block fails:\n{}--\n{output}\n{errors}\nlogs: {logs}",
            block.text
        );
    }
    let warnings = std::fs::read_to_string(folder.join("warnings.txt"))?;
    ensure!(warnings.is_empty(), "the lesson raises {warnings}");
    Ok(())
}

fn script(blocks: &[Block]) -> Result<String> {
    let mut script = "trap 'kill -9 $(jobs -p) 2>/dev/null || true; wait' EXIT\n".to_owned();
    for Block { language, text } in blocks {
        script += &match language.as_str() {
            "sh" => text.clone(),
            "python" => format!("python3 - <<'END_OF_PYTHON'\n{text}END_OF_PYTHON\n"),
            "text" => continue,
            other => bail!("a block is in the unsupported language '{other}':\n{text}"),
        };
        script += &format!("{NOTE_WARNINGS}\necho '{SEPARATOR}'\n");
    }
    Ok(script)
}
