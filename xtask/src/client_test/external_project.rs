//! Builds the example of `hulse-client`'s README as a project outside the checkout, and runs it.

use crate::pulsar::Endpoints;
use crate::run::{BUILD_TIMEOUT, run_checked};
use crate::workspace::{Workspace, cargo};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::process::Command;

/// What the README has in place of the repository's URL.
const PLACEHOLDER: &str = "REPOSITORY_URL";

/// The project uses the last commit, and the README's first `toml`, `rust` and `text` blocks as its
/// dependencies, source and expected output.
pub fn run(workspace: &Workspace, broker: &Endpoints) -> Result<()> {
    let readme = fs::read_to_string(workspace.root.join("client/client/README.md"))?;
    let project = tempfile::tempdir()?;
    let url = format!("file://{}", workspace.root.display());
    let dependencies = block(&readme, "toml")?.replace(PLACEHOLDER, &url);
    let manifest = format!("[package]\nname = \"example\"\nedition = \"2024\"\n\n{dependencies}");
    fs::write(project.path().join("Cargo.toml"), manifest)?;
    fs::create_dir(project.path().join("src"))?;
    fs::write(project.path().join("src/main.rs"), block(&readme, "rust")?)?;
    let mut command = Command::new(cargo());
    command.args(["run", "--quiet", "--", &broker.url]);
    let output = run_checked(command.current_dir(project.path()), BUILD_TIMEOUT)?;
    let expected = block(&readme, "text")?;
    ensure!(output == expected, "expected {expected:?}, got {output:?}");
    Ok(())
}

/// The first code block in a language.
fn block<'a>(page: &'a str, language: &str) -> Result<&'a str> {
    let block = || {
        let (_, rest) = page.split_once(&format!("```{language}"))?;
        Some(rest.split_once('\n')?.1.split_once("```")?.0)
    };
    block().with_context(|| format!("the README has no {language} block"))
}
