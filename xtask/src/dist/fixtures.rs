//! The packages of `fixtures/`. Cargo takes the Rust one from the repository.

use super::archive::{Archive, EXECUTABLE, REGULAR, gzip};
use super::image::digest;
use super::{Distribution, VERSION};
use crate::run::{LONG_TIMEOUT, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::env::consts::{ARCH, OS};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

const SUMMARY: &str = "A throwaway Pulsar-compatible broker for tests";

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

/// The operating system and processor as npm names them, and as Maven's classifiers do.
const PLATFORMS: [((&str, &str), &str, &str); 2] = [
    (("linux", "x86_64"), "linux-x64", "linux-x86_64"),
    (("linux", "aarch64"), "linux-arm64", "linux-aarch_64"),
];

/// This machine's platform for npm, and its classifier.
pub fn platform() -> Result<(&'static str, &'static str)> {
    let found = PLATFORMS.iter().find(|it| it.0 == (OS, ARCH));
    found
        .map(|it| (it.1, it.2))
        .with_context(|| format!("the fixtures cannot be packaged on {ARCH} {OS}"))
}

/// Writes the wheel `hulse-broker`.
pub fn wheel(workspace: &Workspace, distribution: &Distribution) -> Result<PathBuf> {
    let (name, mut files) = (format!("hulse_broker-{VERSION}"), Archive::default());
    let tag = format!(
        "py3-none-manylinux_2_{}_{ARCH}",
        glibc_minor(&distribution.hulse)?
    );
    for file in ["__init__.py", "py.typed", "pytest_plugin.py"] {
        let path = format!("hulse_broker/{file}");
        files.copy(
            &path,
            REGULAR,
            &workspace.root.join("fixtures/python").join(&path),
        )?;
    }
    files.copy(
        format!("{name}.data/scripts/hulse"),
        EXECUTABLE,
        &distribution.hulse,
    )?;
    let info = |file| format!("{name}.dist-info/{file}");
    files.copy(
        info("licenses/LICENSE"),
        REGULAR,
        &workspace.root.join("LICENSE"),
    )?;
    let metadata = format!(
        "Metadata-Version: 2.4\nName: hulse-broker\nVersion: {VERSION}\nSummary: {SUMMARY}\n\
         License-Expression: Apache-2.0\nLicense-File: LICENSE\nRequires-Python: >=3.9\n"
    );
    files.file(info("METADATA"), REGULAR, metadata);
    files.file(
        info("WHEEL"),
        REGULAR,
        format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {tag}\n"),
    );
    files.file(
        info("entry_points.txt"),
        REGULAR,
        "[pytest11]\nhulse = hulse_broker.pytest_plugin\n",
    );
    let mut record = format!("{},,\n", info("RECORD"));
    for (path, _, bytes) in files.files() {
        let hash = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(bytes));
        writeln!(record, "{},sha256={hash},{}", path.display(), bytes.len())?;
    }
    files.file(info("RECORD"), REGULAR, record);
    distribution.write(&format!("{name}-{tag}.whl"), &files.to_zip()?)
}

/// The N of the oldest glibc 2.N that a program runs on. Fails if it needs other libraries.
fn glibc_minor(program: &Path) -> Result<u32> {
    let headers = run_checked(Command::new("objdump").arg("-p").arg(program), LONG_TIMEOUT)?;
    let mut minor = 17;
    for line in headers.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["NEEDED", library] if !SYSTEM_LIBRARIES.iter().any(|it| library.starts_with(it)) => {
                bail!(
                    "{} needs {library}, which not every Linux has",
                    program.display()
                )
            }
            [.., version] if let Some(rest) = version.strip_prefix("GLIBC_2.") => {
                minor = minor.max(rest.split('.').next().unwrap_or(rest).parse()?);
            }
            _ => {}
        }
    }
    Ok(minor)
}

/// Writes the npm package `hulse-broker`, and that with this platform's program.
pub fn npm(workspace: &Workspace, distribution: &Distribution) -> Result<[PathBuf; 2]> {
    let source = workspace.root.join("fixtures/node");
    let write = |mut files: Archive, manifest: Value| {
        files.copy("package/LICENSE", REGULAR, &workspace.root.join("LICENSE"))?;
        files.file("package/package.json", REGULAR, format!("{manifest:#}\n"));
        let name = manifest["name"].as_str().unwrap_or_default();
        distribution.write(&format!("{name}-{VERSION}.tgz"), &gzip(&files.to_tar()?)?)
    };
    let mut files = Archive::default();
    for (file, mode) in [
        ("hulse.js", EXECUTABLE),
        ("index.d.ts", REGULAR),
        ("index.js", REGULAR),
    ] {
        files.copy(format!("package/{file}"), mode, &source.join(file))?;
    }
    let mut manifest: Value = serde_json::from_slice(&std::fs::read(source.join("package.json"))?)?;
    manifest["version"] = VERSION.into();
    for (_, platform, _) in PLATFORMS {
        // npm would look for optional dependencies in the registry, where anybody can take their names.
        let name = format!("hulse-broker-{platform}");
        manifest["peerDependencies"][&name] = VERSION.into();
        manifest["peerDependenciesMeta"][&name]["optional"] = true.into();
    }
    let (platform, mut program) = (platform()?.0, Archive::default());
    program.copy("package/hulse", EXECUTABLE, &distribution.hulse)?;
    let (os, cpu) = platform.split_once('-').unwrap_or_default();
    let own = json!({
        "name": format!("hulse-broker-{platform}"), "version": VERSION, "description": SUMMARY,
        "license": "Apache-2.0", "os": [os], "cpu": [cpu],
    });
    Ok([write(files, manifest)?, write(program, own)?])
}

/// Writes the Go module `hulsetest`.
pub fn go(workspace: &Workspace, distribution: &Distribution) -> Result<PathBuf> {
    let mut files = Archive::default();
    for file in ["go.mod", "hulsetest.go"] {
        files.copy(
            format!("hulsetest/{file}"),
            REGULAR,
            &workspace.root.join("fixtures/go").join(file),
        )?;
    }
    files.copy(
        "hulsetest/LICENSE",
        REGULAR,
        &workspace.root.join("LICENSE"),
    )?;
    distribution.write(
        &format!("hulsetest-{VERSION}.tar.gz"),
        &gzip(&files.to_tar()?)?,
    )
}

/// Writes the repository `maven`, with `hulse:hulse-junit` and the jar of this platform's program.
pub fn maven(workspace: &Workspace, distribution: &Distribution) -> Result<()> {
    let project = workspace.scratch("hulse-junit")?;
    let mut copy = Command::new("cp");
    copy.args(["-R", "pom.xml", "src"]).arg(&project);
    run_checked(
        copy.current_dir(workspace.root.join("fixtures/java")),
        LONG_TIMEOUT,
    )?;
    let mut maven = Command::new("mvn");
    run_checked(
        maven.args(["-B", "-q", "package"]).current_dir(&project),
        LONG_TIMEOUT,
    )
    .context("the JUnit extension needs a JDK and Maven")?;
    let jar = project.join(format!("target/hulse-junit-{VERSION}.jar"));
    ensure!(
        jar.exists(),
        "fixtures/java/pom.xml does not have the version {VERSION}"
    );
    let (classifier, mut files) = (platform()?.1, Archive::default());
    let program = std::fs::read(&distribution.hulse)?;
    files.file(
        format!("hulse/junit/{classifier}/hulse.sha256"),
        REGULAR,
        digest(&program).replace("sha256:", ""),
    );
    files.file(
        format!("hulse/junit/{classifier}/hulse"),
        EXECUTABLE,
        program,
    );
    for (suffix, bytes) in [
        (".pom".to_owned(), std::fs::read(project.join("pom.xml"))?),
        (".jar".to_owned(), std::fs::read(jar)?),
        (format!("-{classifier}.jar"), files.to_zip()?),
    ] {
        distribution.write(
            &format!("maven/hulse/hulse-junit/{VERSION}/hulse-junit-{VERSION}{suffix}"),
            &bytes,
        )?;
    }
    Ok(())
}
