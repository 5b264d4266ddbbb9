//! Paths of the repository, build artifacts and cached client libraries.

use crate::run::{LONG_TIMEOUT, run_checked};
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
}

impl Workspace {
    /// Locates the workspace with `cargo metadata`.
    pub fn find() -> Result<Workspace> {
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
        })
    }

    /// A program built with `--release`.
    pub fn release(&self, program: &str) -> PathBuf {
        self.target.join("release").join(program)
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
