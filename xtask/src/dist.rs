//! `cargo xtask dist`: builds the tarball, the Debian package, the container image and the test fixtures
//! for one platform. Their fixed files are in `xtask/packaging` and `fixtures`.

mod archive;
pub mod deb;
pub mod fixtures;
pub mod image;
mod notices;
mod pgo;
pub mod platform;
mod system_files;

use crate::run::{LONG_TIMEOUT, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use archive::{Archive, EXECUTABLE, REGULAR, gzip};
use flate2::Compression;
use platform::Platform;
use std::path::PathBuf;
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The stripped program, and where its packages go.
pub struct Distribution {
    hulse: PathBuf,
    /// What the program runs on.
    pub platform: &'static Platform,
    /// `target/packages`
    pub directory: PathBuf,
    compression: Compression,
}

impl Distribution {
    /// For this machine: the test build, the user's program, or else a build with the `dist` profile.
    pub fn new(workspace: &Workspace, scratch: &str) -> Result<Distribution> {
        let platform = Platform::find(None)?;
        if !workspace.uses_test_build && workspace.given_hulse.is_none() {
            return Distribution::build(workspace, platform);
        }
        let (given, stripped) = (
            workspace.hulse()?,
            workspace.scratch(scratch)?.join("hulse"),
        );
        run_checked(
            Command::new("strip").arg("-o").args([&stripped, &given]),
            LONG_TIMEOUT,
        )?;
        Ok(Distribution::of(workspace, platform, stripped))
    }

    /// Builds the program with the `dist` profile, and with profile-guided optimization if it can be trained here.
    pub fn build(workspace: &Workspace, platform: &'static Platform) -> Result<Distribution> {
        let hulse = if platform.is_host() && platform.os == "linux" {
            pgo::build(workspace, platform)?
        } else {
            println!(
                "a plain build: profile-guided optimization is only for Linux, on its own processor"
            );
            platform.build(workspace, &[])?
        };
        Ok(Distribution::of(workspace, platform, hulse))
    }

    fn of(workspace: &Workspace, platform: &'static Platform, hulse: PathBuf) -> Distribution {
        let directory = workspace.target.join("packages");
        Distribution {
            hulse,
            platform,
            directory,
            // The test build is large, and its packages are thrown away.
            compression: match workspace.uses_test_build {
                true => Compression::fast(),
                false => Compression::default(),
            },
        }
    }

    /// The start of the names of the tarball and the image.
    fn name(&self) -> String {
        format!("hulse-{VERSION}-{}", self.platform.target)
    }

    /// Adds Hulse's license and the notices of its libraries, for a package that has the program.
    fn add_licenses(
        &self,
        workspace: &Workspace,
        files: &mut Archive,
        directory: &str,
    ) -> Result<()> {
        let license = workspace.root.join("LICENSE");
        files.copy(format!("{directory}/LICENSE"), REGULAR, &license)?;
        let notices = notices::text(workspace, self.platform.target)?;
        files.file(format!("{directory}/{}", notices::FILE), REGULAR, notices);
        Ok(())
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

/// Writes all packages for a Rust target, or else for this machine.
pub fn build_all(workspace: &Workspace, target: Option<&str>, is_plain: bool) -> Result<()> {
    let platform = Platform::find(target)?;
    let distribution = &match &workspace.given_hulse {
        None if is_plain => Distribution::of(workspace, platform, platform.build(workspace, &[])?),
        _ if platform.is_host() => Distribution::new(workspace, "dist")?,
        Some(given) => Distribution::of(workspace, platform, given.clone()),
        None => Distribution::build(workspace, platform)?,
    };
    tarball(workspace, distribution)?;
    // The first runs the program, and the second has this machine's tools.
    if platform.is_host() && platform.os == "linux" {
        debian_package(workspace, distribution)?;
        container_image(workspace, distribution)?;
    } else {
        println!("the Debian package and the image are built only on Linux, for its own processor");
    }
    fixtures::wheel(workspace, distribution)?;
    fixtures::npm(workspace, distribution)?;
    fixtures::go(workspace, distribution)?;
    fixtures::maven(workspace, distribution)
}

/// Writes the tarball, whose files are in a directory of its own name.
pub fn tarball(workspace: &Workspace, distribution: &Distribution) -> Result<PathBuf> {
    let (name, mut files) = (distribution.name(), Archive::default());
    files.copy(format!("{name}/hulse"), EXECUTABLE, &distribution.hulse)?;
    distribution.add_licenses(workspace, &mut files, &name)?;
    let is_manual = |it: &String| {
        it.starts_with("docs/")
            || ["README.md", "CHANGELOG.md", "SECURITY.md"].contains(&it.as_str())
    };
    for file in workspace.files()?.iter().filter(|it| is_manual(it)) {
        files.copy(
            format!("{name}/{file}"),
            REGULAR,
            &workspace.root.join(file),
        )?;
    }
    distribution.write(
        &format!("{name}.tar.gz"),
        &gzip(&files.to_tar()?, distribution.compression)?,
    )
}

/// Writes the Debian package.
pub fn debian_package(workspace: &Workspace, distribution: &Distribution) -> Result<PathBuf> {
    let architecture = distribution.platform.debian_architecture();
    let bytes = deb::build(workspace, distribution)?;
    distribution.write(&format!("hulse_{VERSION}_{architecture}.deb"), &bytes)
}

/// Writes the container image.
pub fn container_image(workspace: &Workspace, distribution: &Distribution) -> Result<PathBuf> {
    let bytes = image::build(workspace, distribution)?;
    distribution.write(&format!("{}.oci.tar", distribution.name()), &bytes)
}
