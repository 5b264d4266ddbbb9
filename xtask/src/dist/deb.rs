//! The Debian package, in the format of deb(5).

use super::archive::{Archive, EXECUTABLE, REGULAR, gzip};
use super::platform::{Platform, glibc_minor};
use super::{Distribution, VERSION};
use crate::run::{LONG_TIMEOUT, run_checked};
use crate::workspace::Workspace;
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// The systemd unit.
pub const UNIT: &str = "usr/lib/systemd/system/hulse.service";

const CONFIGURATION: &str = "/etc/hulse/standalone.conf";

const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/hulse"),
    ("fish", "usr/share/fish/vendor_completions.d/hulse.fish"),
    ("zsh", "usr/share/zsh/vendor-completions/_hulse"),
];

/// Returns the package.
pub fn build(workspace: &Workspace, distribution: &Distribution) -> Result<Vec<u8>> {
    let (root, hulse, level) = (
        &workspace.root,
        &distribution.hulse,
        distribution.compression,
    );
    let source = root.join("xtask/packaging/deb");
    let mut data = Archive::default();
    data.copy("usr/bin/hulse", EXECUTABLE, hulse)?;
    data.copy(UNIT, REGULAR, &source.join("hulse.service"))?;
    data.copy(CONFIGURATION, REGULAR, &source.join("standalone.conf"))?;
    data.copy(
        "usr/share/doc/hulse/copyright",
        REGULAR,
        &root.join("LICENSE"),
    )?;
    distribution.add_licenses(workspace, &mut data, "usr/share/doc/hulse")?;
    data.copy(
        "usr/share/doc/hulse/README.md",
        REGULAR,
        &root.join("README.md"),
    )?;
    for (shell, path) in COMPLETIONS {
        let script = run_checked(
            Command::new(hulse).args(["completions", shell]),
            LONG_TIMEOUT,
        )?;
        data.file(path, REGULAR, script);
    }
    let data = data.to_tar()?;

    let mut control = Archive::default();
    control.file("control", REGULAR, control_file(hulse, data.len())?);
    control.file("conffiles", REGULAR, format!("{CONFIGURATION}\n"));
    for script in ["postinst", "prerm"] {
        control.copy(script, EXECUTABLE, &source.join(script))?;
    }

    let mut package = ar::Builder::new(Vec::new());
    for (name, bytes) in [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", gzip(&control.to_tar()?, level)?),
        ("data.tar.gz", gzip(&data, level)?),
    ] {
        let mut header = ar::Header::new(name.into(), bytes.len() as u64);
        header.set_mode(0o100_644);
        package.append(&header, bytes.as_slice())?;
    }
    Ok(package.into_inner()?)
}

fn control_file(hulse: &Path, installed_bytes: usize) -> Result<String> {
    let minor = glibc_minor(hulse)?;
    Ok(format!(
        "Package: hulse\n\
         Version: {VERSION}\n\
         Architecture: {}\n\
         Maintainer: The Hulse project\n\
         Installed-Size: {}\n\
         Depends: ca-certificates, libc6 (>= 2.{minor}), libgcc-s1\n\
         Section: net\n\
         Priority: optional\n\
         Description: Pulsar-compatible message broker\n \
         Broker, storage and metadata store in one program, for unmodified Apache\n \
         Pulsar clients and admin tools.\n",
        Platform::find(None)?.debian_architecture(),
        installed_bytes.div_ceil(1024),
    ))
}
