//! `cargo xtask dist`: builds the tarball, the Debian package, the container image and the test fixtures
//! for the platform of this machine. Their fixed files are in `xtask/packaging` and `fixtures`.

mod archive;
pub mod deb;
pub mod fixtures;
pub mod image;
mod system_files;

use crate::run::{LONG_TIMEOUT, run_cargo, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail};
use archive::{Archive, EXECUTABLE, REGULAR, gzip};
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The paths of the built packages.
pub struct Packages {
    /// The tarball.
    pub tarball: PathBuf,
    /// The Debian package.
    pub deb: PathBuf,
    /// The container image.
    pub image: PathBuf,
}

/// The stripped program, and where its packages go.
pub struct Distribution {
    hulse: PathBuf,
    /// `target/packages`
    pub directory: PathBuf,
}

impl Distribution {
    /// Builds the program. A release build has the `dist` profile.
    pub fn new(workspace: &Workspace, scratch: &str) -> Result<Distribution> {
        let hulse = match workspace.uses_test_build || workspace.given_hulse.is_some() {
            true => workspace.hulse()?,
            false => {
                let build = ["build", "--locked", "--profile=dist", "--package=hulse"];
                run_cargo(workspace, &build, &[])?;
                workspace.target.join("dist/hulse")
            }
        };
        let stripped = workspace.scratch(scratch)?.join("hulse");
        run_checked(
            Command::new("strip").arg("-o").args([&stripped, &hulse]),
            LONG_TIMEOUT,
        )?;
        let directory = workspace.target.join("packages");
        Ok(Distribution {
            hulse: stripped,
            directory,
        })
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<PathBuf> {
        let path = self.directory.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(&self.directory))?;
        std::fs::write(&path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
        println!(
            "{} ({} MB)",
            path.display(),
            bytes.len().div_ceil(1_000_000)
        );
        Ok(path)
    }
}

/// Writes all packages.
pub fn build_all(workspace: &Workspace) -> Result<()> {
    let distribution = Distribution::new(workspace, "dist")?;
    build(workspace, &distribution)?;
    fixtures::wheel(workspace, &distribution)?;
    fixtures::npm(workspace, &distribution)?;
    fixtures::go(workspace, &distribution)?;
    fixtures::maven(workspace, &distribution)
}

/// Writes the packages for running a broker.
pub fn build(workspace: &Workspace, distribution: &Distribution) -> Result<Packages> {
    let target = run_checked(
        Command::new("rustc").arg("--print=host-tuple"),
        LONG_TIMEOUT,
    )?;
    let name = format!("hulse-{VERSION}-{}", target.trim());
    let write = |name: String, bytes: Vec<u8>| distribution.write(&name, &bytes);
    let stripped = &distribution.hulse;
    let root = &workspace.root;
    Ok(Packages {
        tarball: write(format!("{name}.tar.gz"), tarball(root, stripped, &name)?)?,
        deb: write(
            format!("hulse_{VERSION}_{}.deb", architecture()?),
            deb::build(root, stripped)?,
        )?,
        image: write(
            format!("{name}.oci.tar"),
            image::build(workspace, stripped)?,
        )?,
    })
}

fn tarball(root: &Path, hulse: &Path, name: &str) -> Result<Vec<u8>> {
    let mut files = Archive::default();
    files.copy(format!("{name}/hulse"), EXECUTABLE, hulse)?;
    for file in [
        "README.md",
        "CHANGELOG.md",
        "LICENSE",
        "docs/operate/upgrading.md",
    ] {
        files.copy(format!("{name}/{file}"), REGULAR, &root.join(file))?;
    }
    gzip(&files.to_tar()?)
}

/// This machine's architecture, as Debian and OCI both name it.
fn architecture() -> Result<&'static str> {
    match (std::env::consts::OS, std::env::consts::ARCH) {
        ("linux", "x86_64") => Ok("amd64"),
        ("linux", "aarch64") => Ok("arm64"),
        (os, other) => bail!("the Debian package and the image cannot be built on {other} {os}"),
    }
}
