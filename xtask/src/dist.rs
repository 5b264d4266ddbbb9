//! `cargo xtask dist`: builds the tarball, the Debian package and the container image for the
//! platform of this machine. Their fixed files are in `xtask/packaging`.

mod archive;
pub mod deb;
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

/// Writes the packages to `target/packages`. A release build has the `dist` profile.
pub fn build(workspace: &Workspace) -> Result<Packages> {
    let hulse = match workspace.uses_test_build || workspace.given_hulse.is_some() {
        true => workspace.hulse()?,
        false => {
            let build = ["build", "--locked", "--profile=dist", "--package=hulse"];
            run_cargo(workspace, &build, &[])?;
            workspace.target.join("dist/hulse")
        }
    };
    let stripped = workspace.scratch("dist")?.join("hulse");
    run_checked(
        Command::new("strip").arg("-o").args([&stripped, &hulse]),
        LONG_TIMEOUT,
    )?;
    let target = run_checked(
        Command::new("rustc").arg("--print=host-tuple"),
        LONG_TIMEOUT,
    )?;
    let name = format!("hulse-{VERSION}-{}", target.trim());
    let directory = workspace.target.join("packages");
    std::fs::create_dir_all(&directory)?;
    let write = |name: String, bytes: Vec<u8>| -> Result<PathBuf> {
        let path = directory.join(name);
        std::fs::write(&path, &bytes)
            .with_context(|| format!("cannot write {}", path.display()))?;
        println!(
            "{} ({} MB)",
            path.display(),
            bytes.len().div_ceil(1_000_000)
        );
        Ok(path)
    };
    let root = &workspace.root;
    Ok(Packages {
        tarball: write(format!("{name}.tar.gz"), tarball(root, &stripped, &name)?)?,
        deb: write(
            format!("hulse_{VERSION}_{}.deb", architecture()?),
            deb::build(root, &stripped)?,
        )?,
        image: write(
            format!("{name}.oci.tar"),
            image::build(workspace, &stripped)?,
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
