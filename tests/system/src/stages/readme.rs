//! Runs every block of the tours in the README and the security page, as a reader would.
//!
//! Each `sh` or `python` block in the section "Five minutes" is run and must exit with status 0. The
//! block that starts the broker runs the built binary in the background instead.
//! A `text` block lists lines that the preceding block must print in order (`…` matches any text).
//! A tour must leave no warning.

use crate::support::broker::Broker;
use anyhow::{Context, Result, bail};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use xtask::client_setup;
use xtask::report::Report;
use xtask::run::run_captured;
use xtask::workspace::Workspace;

/// One fenced block.
pub struct Block {
    pub language: String,
    pub text: String,
}

/// The pages that have a tour.
const PAGES: [&str; 2] = ["README.md", "docs/operate/security.md"];

/// Options of `cargo xtask test readme`.
#[derive(clap::Args)]
pub struct Options {
    /// Only the tours of these pages.
    pages: Vec<String>,
}

/// Runs the tours.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let hulse = workspace.hulse()?;
    let python = match client_setup::python(workspace, "python-new") {
        Ok(python) => python,
        Err(reason) => {
            report.skip("README tour", &format!("{reason:#}"));
            return Ok(());
        }
    };
    let pages = match &options.pages[..] {
        [] => PAGES.to_vec(),
        given => given.iter().map(String::as_str).collect(),
    };
    for page in pages {
        report.step(&format!("every block of the tour in {page}"), || {
            let text = std::fs::read_to_string(workspace.root.join(page))
                .with_context(|| format!("there is no {page}"))?;
            let section = text
                .split("## Five minutes")
                .nth(1)
                .with_context(|| format!("{page} has no section 'Five minutes'"))?;
            let section = section.split("\n## ").next().unwrap_or(section);
            let blocks = blocks(section);
            if blocks.len() < 3 {
                bail!("the tour has only {} blocks", blocks.len());
            }
            run_blocks(workspace, &hulse, &python.to_string_lossy(), &blocks)
        });
    }
    Ok(())
}

fn run_blocks(workspace: &Workspace, hulse: &Path, python: &str, blocks: &[Block]) -> Result<()> {
    let folder = workspace.scratch("readme")?;
    // The README's commands assume the repository root, with the binary in target/release.
    std::fs::create_dir_all(folder.join("target/release"))?;
    std::os::unix::fs::symlink(hulse, folder.join("target/release/hulse"))?;
    let mut broker = None;
    let mut at = 0;
    while let Some(block) = blocks.get(at) {
        at += 1;
        let expected = blocks.get(at).filter(|next| next.language == "text");
        at += usize::from(expected.is_some());
        let first_line = block.text.lines().next().unwrap_or_default();
        let starts = ["cargo run --release -- standalone", "hulse standalone"];
        if let Some(rest) = starts
            .iter()
            .find_map(|start| first_line.strip_prefix(start))
        {
            let arguments = rest.split_whitespace().take_while(|word| *word != "#");
            let mut command = Command::new(hulse);
            command
                .arg("standalone")
                .args(arguments)
                .current_dir(&folder);
            broker = Some(
                Broker::start_command(&mut command)
                    .context("cannot start the tour's broker on the default ports")?,
            );
            continue;
        }
        let output = run_block(&folder, python, block)?;
        if let Some(expected) = expected {
            compare(&block.text, &output, &expected.text)?;
        }
    }
    let broker = broker.context("the tour starts no broker")?;
    let options = if broker.http.starts_with("https") {
        "--url https://localhost:8443 --tls-trust-certs ca.pem --token-file admin.jwt"
    } else {
        "--url http://localhost:8080"
    };
    let check = Block {
        language: "sh".to_owned(),
        text: format!("hulse warnings {options}"),
    };
    compare(
        &check.text,
        &run_block(&folder, python, &check)?,
        "no warnings",
    )?;
    broker.stop()
}

fn run_block(folder: &Path, python: &str, block: &Block) -> Result<String> {
    let path = std::env::var("PATH").unwrap_or_default();
    let python_folder = Path::new(python)
        .parent()
        .context("python has no parent directory")?;
    let path = format!(
        "{}:{}:{path}",
        folder.join("target/release").display(),
        python_folder.display()
    );
    let mut command = match block.language.as_str() {
        "sh" => {
            let mut command = Command::new("bash");
            command.args(["-euo", "pipefail", "-c", &block.text]);
            command
        }
        "python" => {
            let mut command = Command::new(python);
            command.args(["-c", &block.text]);
            command
        }
        other => bail!(
            "the tour has a block in the unsupported language '{other}':\n{}",
            block.text
        ),
    };
    let outcome = run_captured(
        command.env("PATH", path).current_dir(folder),
        Duration::from_secs(120),
    )?;
    if !outcome.success {
        bail!(
            "this block of the tour fails:\n{}\n--\n{}\n{}",
            block.text,
            outcome.output,
            outcome.errors
        );
    }
    Ok(outcome.output)
}

/// Checks that the expected lines appear in the output in order. `…` matches any text.
pub fn compare(what: &str, output: &str, expected: &str) -> Result<()> {
    let mut lines = output.lines();
    for expected_line in expected.lines().filter(|line| !line.trim().is_empty()) {
        let pieces: Vec<&str> = expected_line.trim().split('…').collect();
        let fits = |line: &str| {
            let mut rest = line;
            pieces.iter().all(|piece| match rest.find(piece) {
                Some(found) => {
                    rest = &rest[found + piece.len()..];
                    true
                }
                None => false,
            })
        };
        if !lines.any(fits) {
            bail!(
                "this block of the tour:\n{what}\nprinted:\n{output}\nbut the page promises the line:\n{expected_line}"
            );
        }
    }
    Ok(())
}

/// The fenced blocks of a text.
pub fn blocks(section: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut open: Option<Block> = None;
    for line in section.lines() {
        match (&mut open, line.strip_prefix("```")) {
            (None, Some(language)) => {
                open = Some(Block {
                    language: language.trim().to_owned(),
                    text: String::new(),
                });
            }
            (Some(_), Some(_)) => blocks.extend(open.take()),
            (Some(block), None) => {
                block.text.push_str(line);
                block.text.push('\n');
            }
            (None, None) => {}
        }
    }
    blocks
}
