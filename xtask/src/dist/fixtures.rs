//! The packages of `fixtures/`. Cargo takes the Rust one from the repository.

use super::archive::{Archive, EXECUTABLE, REGULAR, gzip};
use super::image::digest;
use super::platform::PLATFORMS;
use super::{Distribution, VERSION};
use crate::run::{LONG_TIMEOUT, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fmt::Write;
use std::path::PathBuf;
use std::process::Command;

const SUMMARY: &str = "A throwaway Pulsar-compatible broker for tests";

/// Writes the wheel `hulse-broker`.
pub fn wheel(workspace: &Workspace, distribution: &Distribution) -> Result<PathBuf> {
    let (name, mut files) = (format!("hulse_broker-{VERSION}"), Archive::default());
    let tag = format!(
        "py3-none-{}",
        distribution.platform.wheel_tag(&distribution.hulse)?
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
    distribution.add_licenses(workspace, &mut files, &info("licenses"))?;
    let metadata = format!(
        "Metadata-Version: 2.4\nName: hulse-broker\nVersion: {VERSION}\nSummary: {SUMMARY}\n\
         License-Expression: Apache-2.0\nLicense-File: LICENSE\nLicense-File: {}\nRequires-Python: >=3.14\n",
        super::notices::FILE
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
    distribution.write(
        &format!("{name}-{tag}.whl"),
        &files.to_zip(distribution.compression)?,
    )
}

/// Writes the npm package `hulse-broker`, and that with the program.
pub fn npm(workspace: &Workspace, distribution: &Distribution) -> Result<[PathBuf; 2]> {
    let source = workspace.root.join("fixtures/node");
    let write = |mut files: Archive, manifest: Value| {
        files.copy("package/LICENSE", REGULAR, &workspace.root.join("LICENSE"))?;
        files.file("package/package.json", REGULAR, format!("{manifest:#}\n"));
        let name = manifest["name"].as_str().unwrap_or_default();
        distribution.write(
            &format!("{name}-{VERSION}.tgz"),
            &gzip(&files.to_tar()?, distribution.compression)?,
        )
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
    for platform in PLATFORMS.iter().map(|it| it.npm) {
        // npm would look for optional dependencies in the registry, where anybody can take their names.
        let name = format!("hulse-broker-{platform}");
        manifest["peerDependencies"][&name] = VERSION.into();
        manifest["peerDependenciesMeta"][&name]["optional"] = true.into();
    }
    let (platform, mut program) = (distribution.platform.npm, Archive::default());
    program.copy("package/hulse", EXECUTABLE, &distribution.hulse)?;
    distribution.add_licenses(workspace, &mut program, "package")?;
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
        &gzip(&files.to_tar()?, distribution.compression)?,
    )
}

/// Writes the repository `maven`, with `hulse:hulse-junit` and the jar of the program.
pub fn maven(workspace: &Workspace, distribution: &Distribution) -> Result<()> {
    let project = workspace.scratch("hulse-junit")?;
    let mut copy = Command::new("cp");
    copy.args(["-R", "LICENSE", "pom.xml", "src"]).arg(&project);
    run_checked(
        copy.current_dir(workspace.root.join("fixtures/java")),
        LONG_TIMEOUT,
    )?;
    let mut maven = Command::new("mvn");
    maven.env("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1");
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
    let (classifier, mut files) = (distribution.platform.classifier, Archive::default());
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
    distribution.add_licenses(workspace, &mut files, "META-INF")?;
    for (suffix, bytes) in [
        (".pom".to_owned(), std::fs::read(project.join("pom.xml"))?),
        (".jar".to_owned(), std::fs::read(jar)?),
        (
            format!("-{classifier}.jar"),
            files.to_zip(distribution.compression)?,
        ),
    ] {
        distribution.write(
            &format!("maven/hulse/hulse-junit/{VERSION}/hulse-junit-{VERSION}{suffix}"),
            &bytes,
        )?;
    }
    Ok(())
}
