//! The platforms that have packages, and how the program is built for each.

use crate::prepare;
use crate::run::{BUILD_TIMEOUT, LONG_TIMEOUT, run_cargo, run_checked, run_shown};
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail};
use std::env::consts::{ARCH, OS};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The oldest glibc that the program runs on: that of RHEL 8 and Debian 10.
pub const GLIBC: &str = "2.28";
/// The oldest macOS.
const MACOS: &str = "11.0";

/// Those that a `manylinux` wheel may need, by the start of their names.
const SYSTEM_LIBRARIES: [&str; 7] = [
    "ld-linux",
    "libc.",
    "libdl.",
    "libgcc_s.",
    "libm.",
    "libpthread.",
    "librt.",
];

/// An operating system and a processor, as each tool names them.
pub struct Platform {
    /// Rust's target.
    pub target: &'static str,
    /// As in [`std::env::consts`].
    pub os: &'static str,
    /// As in [`std::env::consts`].
    pub arch: &'static str,
    /// As in Node's `process.platform` and `process.arch`.
    pub npm: &'static str,
    /// Maven's classifier.
    pub classifier: &'static str,
}

/// Every platform.
#[rustfmt::skip]
pub static PLATFORMS: [Platform; 4] = [
    Platform { target: "x86_64-unknown-linux-gnu", os: "linux", arch: "x86_64", npm: "linux-x64", classifier: "linux-x86_64" },
    Platform { target: "aarch64-unknown-linux-gnu", os: "linux", arch: "aarch64", npm: "linux-arm64", classifier: "linux-aarch_64" },
    Platform { target: "x86_64-apple-darwin", os: "macos", arch: "x86_64", npm: "darwin-x64", classifier: "osx-x86_64" },
    Platform { target: "aarch64-apple-darwin", os: "macos", arch: "aarch64", npm: "darwin-arm64", classifier: "osx-aarch_64" },
];

impl Platform {
    /// The platform of a Rust target, or else that of this machine.
    pub fn find(target: Option<&str>) -> Result<&'static Platform> {
        let mut possible = PLATFORMS.iter().filter(|it| it.os == OS);
        let names = Vec::from_iter(possible.clone().map(|it| it.target)).join(" and ");
        possible
            .find(|it| target.map_or(it.is_host(), |target| it.target == target))
            .with_context(|| format!("on {ARCH} {OS}, packages can be built only for: {names}"))
    }

    /// Whether it is this machine's.
    pub fn is_host(&self) -> bool {
        (self.os, self.arch) == (OS, ARCH)
    }

    /// The architecture, as Debian and OCI both name it.
    pub(super) fn debian_architecture(&self) -> &'static str {
        match self.arch {
            "x86_64" => "amd64",
            _ => "arm64",
        }
    }

    /// Builds the program with the `dist` profile, and returns its path.
    pub(super) fn build(
        &self,
        workspace: &Workspace,
        environment: &[(&str, &str)],
    ) -> Result<PathBuf> {
        self.install_standard_library()?;
        let (verb, target, variable) = match self.os {
            // Zig compiles the C code and links against an old glibc, for any processor.
            "linux" => {
                let target = format!("{}.{GLIBC}", self.target);
                ("zigbuild", target, ("PATH", path_with_zig()?))
            }
            _ => {
                let oldest = ("MACOSX_DEPLOYMENT_TARGET", MACOS.to_owned());
                ("build", self.target.to_owned(), oldest)
            }
        };
        let options = ["--locked", "--profile=dist", "--package=hulse", "--target"];
        let arguments = [&[verb][..], &options, &[&target]].concat();
        let environment = [environment, &[(variable.0, &variable.1)]].concat();
        run_cargo(workspace, &arguments, &environment)?;
        Ok(workspace.target.join(self.target).join("dist/hulse"))
    }

    /// Type-checks the program, which is possible for another operating system too.
    pub fn check(&self, workspace: &Workspace) -> Result<()> {
        self.install_standard_library()?;
        let mut command = Command::new(prepare::zigbuild()?.join("cargo-zigbuild"));
        command.args([
            "check",
            "--locked",
            "--package=hulse",
            "--target",
            self.target,
        ]);
        run_shown(
            command
                .env("PATH", path_with_zig()?)
                .current_dir(&workspace.root),
        )
    }

    fn install_standard_library(&self) -> Result<()> {
        if !self.is_host() {
            let mut rustup = Command::new("rustup");
            run_checked(rustup.args(["target", "add", self.target]), BUILD_TIMEOUT)?;
        }
        Ok(())
    }

    /// The platform tag of a wheel with this program.
    pub(super) fn wheel_tag(&self, program: &Path) -> Result<String> {
        Ok(match self.os {
            "linux" => format!("manylinux_2_{}_{}", glibc_minor(program)?, self.arch),
            _ => format!("macosx_{MACOS}_{}", self.arch.replace("aarch64", "arm64"))
                .replace('.', "_"),
        })
    }
}

fn path_with_zig() -> Result<String> {
    let path = std::env::var("PATH").unwrap_or_default();
    Ok(format!("{}:{path}", prepare::zigbuild()?.display()))
}

/// The N of the oldest glibc 2.N that a program runs on. Fails if it needs other libraries.
pub fn glibc_minor(program: &Path) -> Result<u32> {
    let headers = run_checked(Command::new("objdump").arg("-p").arg(program), LONG_TIMEOUT)?;
    newest_glibc(&headers).with_context(|| format!("{} is not portable", program.display()))
}

fn newest_glibc(headers: &str) -> Result<u32> {
    let mut minor = 17;
    for line in headers.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["NEEDED", library] if !SYSTEM_LIBRARIES.iter().any(|it| library.starts_with(it)) => {
                bail!("it needs {library}, which not every Linux has")
            }
            [.., version] if let Some(rest) = version.strip_prefix("GLIBC_2.") => {
                minor = minor.max(rest.split('.').next().unwrap_or(rest).parse()?);
            }
            _ => {}
        }
    }
    Ok(minor)
}

#[cfg(test)]
mod tests;
