//! Builds the example of `hulse-client`'s README as a project outside the checkout, and runs it.
//! Outside, no other package of the workspace enables features for it.

use crate::support::pulsar::Endpoints;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::process::Command;
use xtask::run::{BUILD_TIMEOUT, cargo, run_checked};
use xtask::workspace::Workspace;

/// What the README has in place of the repository's URL.
const PLACEHOLDER: &str = "\"REPOSITORY_URL\"";

const FEATURES: &str = "avro encryption oauth2 protobuf schemars tls tls-aws-lc-rs tls-ring zstd";

/// The project uses the last commit, and the README's first `toml`, `rust` and `text` blocks as its
/// dependencies, source and expected output. It runs without default features or a C compiler, is
/// checked with each feature alone, and runs with the default features.
pub fn run(workspace: &Workspace, broker: &Endpoints) -> Result<()> {
    let readme = fs::read_to_string(workspace.root.join("client/client/README.md"))?;
    let project = tempfile::tempdir()?;
    fs::create_dir(project.path().join("src"))?;
    fs::write(project.path().join("src/main.rs"), block(&readme, "rust")?)?;
    let cargo_with = |options: &str| -> Result<Command> {
        let source = format!("\"file://{}\"{options}", workspace.root.display());
        let dependencies = block(&readme, "toml")?.replace(PLACEHOLDER, &source);
        let manifest =
            format!("[package]\nname = \"example\"\nedition = \"2024\"\n\n{dependencies}");
        fs::write(project.path().join("Cargo.toml"), manifest)?;
        let mut command = cargo();
        command.current_dir(project.path()).arg("--quiet");
        Ok(command)
    };
    let run_example = |command: &mut Command| {
        let output = run_checked(command.args(["run", "--", &broker.url]), BUILD_TIMEOUT)?;
        let expected = block(&readme, "text")?;
        ensure!(output == expected, "expected {expected:?}, got {output:?}");
        Ok(())
    };
    let minimal = ", default-features = false";
    run_example(cargo_with(minimal)?.envs([("CC", "false"), ("CXX", "false")]))?;
    for feature in FEATURES.split(' ') {
        let mut command = cargo_with(&format!("{minimal}, features = [\"{feature}\"]"))?;
        run_checked(command.arg("check"), BUILD_TIMEOUT).context(feature)?;
    }
    run_example(&mut cargo_with("")?)
}

/// The first code block in a language.
fn block<'a>(page: &'a str, language: &str) -> Result<&'a str> {
    let block = || {
        let (_, rest) = page.split_once(&format!("```{language}"))?;
        Some(rest.split_once('\n')?.1.split_once("```")?.0)
    };
    block().with_context(|| format!("the README has no {language} block"))
}
