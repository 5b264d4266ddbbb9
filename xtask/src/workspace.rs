//! Paths of the repository, build artifacts and cached client libraries.

use crate::run::{LONG_TIMEOUT, run_cargo, run_checked};
use anyhow::{Context, Result};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The repository and its target directory.
pub struct Workspace {
    /// The folder with the workspace's Cargo.toml.
    pub root: PathBuf,
    /// Cargo's target directory.
    pub target: PathBuf,
    /// Whether the stages run the binaries of the test build. It saves a release build. Clippy
    /// compiles that build, so a lint fails it.
    pub uses_test_build: bool,
}

impl Workspace {
    /// Locates the workspace with `cargo metadata`.
    pub fn find(uses_test_build: bool) -> Result<Workspace> {
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
        let root = manifest
            .parent()
            .context("xtask has no parent directory")?
            .to_path_buf();
        let metadata = metadata(&root)?;
        let target = metadata["target_directory"]
            .as_str()
            .context("cargo metadata names no target directory")?;
        Ok(Workspace {
            root,
            target: PathBuf::from(target),
            uses_test_build,
        })
    }

    /// Builds the broker and the simulator.
    pub fn build_binaries(&self) -> Result<()> {
        let arguments: &[&str] = match self.uses_test_build {
            // Selecting only the two packages would change features and compile everything again.
            true => &["test", "--locked", "--workspace", "--no-run", "--quiet"],
            false => &[
                "build",
                "--locked",
                "--release",
                "--package=hulse",
                "--package=hulse-simulator",
            ],
        };
        run_cargo(self, arguments, &[])
    }

    /// The `hulse` binary that the user gave, or else a newly built one.
    pub fn hulse(&self, given: Option<&Path>) -> Result<PathBuf> {
        match given {
            Some(binary) => Ok(binary.to_owned()),
            None => self.build_binaries().map(|()| self.binary("hulse")),
        }
    }

    /// The directory of the programs that [`Workspace::build_binaries`] builds.
    pub fn binaries(&self) -> PathBuf {
        self.target.join(if self.uses_test_build {
            "debug"
        } else {
            "release"
        })
    }

    /// One of those programs.
    pub fn binary(&self, program: &str) -> PathBuf {
        self.binaries().join(program)
    }

    /// The directory for the client tests' virtual environments and jars. Kept between runs.
    pub fn client_cache(&self) -> PathBuf {
        self.target.join("guests")
    }

    /// A fresh, empty folder under the target directory.
    pub fn scratch(&self, name: &str) -> Result<PathBuf> {
        let path = self.target.join("xtask").join(name);
        if path.exists() {
            std::fs::remove_dir_all(&path)
                .with_context(|| format!("{} cannot be emptied", path.display()))?;
        }
        std::fs::create_dir_all(&path)
            .with_context(|| format!("{} cannot be created", path.display()))?;
        Ok(path)
    }
}

/// The output of `cargo metadata` for the workspace members.
pub fn metadata(root: &Path) -> Result<Value> {
    let mut command = Command::new(cargo());
    command.args(["metadata", "--no-deps", "--format-version", "1"]);
    let output = run_checked(command.current_dir(root), LONG_TIMEOUT)?;
    serde_json::from_str(&output).context("cargo metadata printed invalid JSON")
}

/// The cargo executable that started xtask.
pub fn cargo() -> String {
    std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned())
}
