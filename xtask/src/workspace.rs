//! Paths of the repository, build artifacts and cached client libraries.

use crate::artifacts::Artifacts;
use crate::cli::Arguments;
use crate::run::{LONG_TIMEOUT, cargo, run_cargo, run_checked};
use crate::simulator;
use anyhow::{Context, Result, anyhow};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock, PoisonError};

/// Names a file with cargo's messages about a test build that the calling process has made.
pub const TEST_BUILD_VARIABLE: &str = "XTASK_TEST_BUILD";

/// The repository and its target directory.
pub struct Workspace {
    /// The folder with the workspace's Cargo.toml.
    pub root: PathBuf,
    /// Cargo's target directory.
    pub target: PathBuf,
    /// Whether the stages run the programs of the test build instead of a release build.
    pub uses_test_build: bool,
    optimizes_simulator: bool,
    /// The binary of `--hulse`.
    pub given_hulse: Option<PathBuf>,
    test_build: OnceLock<Result<Artifacts>>,
    /// The programs that were built one by one, and are known to be current.
    built: Mutex<BTreeSet<String>>,
}

impl Workspace {
    /// Locates the workspace with `cargo metadata`.
    pub fn find(arguments: &Arguments) -> Result<Workspace> {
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
            uses_test_build: arguments.uses_test_build(),
            optimizes_simulator: arguments.optimizes_simulator(),
            given_hulse: arguments
                .hulse
                .as_ref()
                .map(std::path::absolute)
                .transpose()?,
            test_build: OnceLock::new(),
            built: Mutex::default(),
        })
    }

    /// The programs, examples and tests of the workspace in the `dev` profile, built on the first call.
    pub fn test_build(&self) -> Result<&Artifacts> {
        let build = self
            .test_build
            .get_or_init(|| match std::env::var_os(TEST_BUILD_VARIABLE) {
                Some(file) => Ok(Artifacts::parse(std::fs::read_to_string(file)?)),
                None => {
                    let mut build = cargo();
                    build.args(["build", "--locked", "--workspace"]);
                    // `--all-targets` would also compile each target without tests as a benchmark.
                    build.args(["--bins", "--examples", "--tests"]);
                    Artifacts::build(build.current_dir(&self.root))
                }
            });
        build
            .as_ref()
            .map_err(|error| anyhow!("the test build: {error:#}"))
    }

    /// The test build, if it has been made.
    pub fn finished_test_build(&self) -> Option<&Artifacts> {
        self.test_build.get()?.as_ref().ok()
    }

    /// The program of a package of the same name, built on the first call.
    pub fn program(&self, name: &str) -> Result<PathBuf> {
        if self.uses_test_build {
            return self.program_of_test_build(name);
        }
        self.build_once(name, "--release", "release")
    }

    /// The simulator, built on the first call. It is never a release build, because debug assertions
    /// and overflow checks are among its invariants.
    pub fn simulator(&self) -> Result<PathBuf> {
        if self.optimizes_simulator {
            self.build_once(simulator::PROGRAM, "--profile=simulation", "simulation")
        } else if self.uses_test_build {
            self.program_of_test_build(simulator::PROGRAM)
        } else {
            // With its test, the dependencies get the features of the test build, and are shared.
            self.build_once(simulator::PROGRAM, "--test=it", "debug")
        }
    }

    fn program_of_test_build(&self, name: &str) -> Result<PathBuf> {
        self.test_build()?;
        Ok(self.target.join("debug").join(name))
    }

    /// `folder` is where cargo puts the programs that it builds with this option.
    fn build_once(&self, name: &str, option: &str, folder: &str) -> Result<PathBuf> {
        let mut built = self.built.lock().unwrap_or_else(PoisonError::into_inner);
        if !built.contains(name) {
            run_cargo(self, &["build", "--locked", option, "--package", name], &[])?;
            built.insert(name.to_owned());
        }
        Ok(self.target.join(folder).join(name))
    }

    /// The absolute path of the `hulse` that the user gave, or else of a newly built one.
    pub fn hulse(&self) -> Result<PathBuf> {
        self.given_hulse
            .clone()
            .map_or_else(|| self.program("hulse"), Ok)
    }

    /// The files that git does not ignore, relative to the root.
    pub fn files(&self) -> Result<Vec<String>> {
        let mut git = Command::new("git");
        git.args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ]);
        let list = run_checked(git.current_dir(&self.root), LONG_TIMEOUT)?;
        // A deleted file may still be in the index.
        let files = list
            .split('\0')
            .filter(|file| self.root.join(file).is_file());
        Ok(files.map(str::to_owned).collect())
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
    let mut command = cargo();
    command.args(["metadata", "--no-deps", "--format-version", "1"]);
    let output = run_checked(command.current_dir(root), LONG_TIMEOUT)?;
    serde_json::from_str(&output).context("cargo metadata printed invalid JSON")
}
