//! Runs the reader of Apache Pulsar's `tiered-storage-jcloud` on objects that Hulse wrote.

use anyhow::Result;
use hulse_test_servers::Minio;
use std::process::Command;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, once, run_checked};
use xtask::workspace::Workspace;

pub const ARTIFACT: &str = "org.apache.pulsar:tiered-storage-jcloud:4.0.8";

/// The payloads of the ledger whose data object has this key, a line each.
pub fn read(workspace: &Workspace, minio: &Minio, key: &str) -> Result<String> {
    let (jars, scratch) = (
        prepare::pulsar_jars(workspace)?,
        workspace.scratch("offload-reader")?,
    );
    // The jar holds its dependencies as jars, so it is unpacked.
    let offloader = prepare::cache()?.join("tiered-storage-jcloud-4.0.8");
    once(&offloader.join(".complete"), || {
        let mut command = Command::new("mvn");
        command.args([
            "-B",
            "-q",
            "dependency:unpack",
            &format!("-Dartifact={ARTIFACT}"),
        ]);
        command.arg(format!("-DoutputDirectory={}", offloader.display()));
        run_checked(command.current_dir(&scratch), LONG_TIMEOUT).map(drop)
    })?;
    let bundled = offloader.join("META-INF/bundled-dependencies/*");
    let class_path = std::env::join_paths([&jars.join("*"), &offloader, &bundled, &scratch])?;
    let mut javac = Command::new("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-Werror"]);
    javac
        .args(["-Xlint:all,-path,-classfile,-try", "-cp"])
        .arg(&class_path);
    javac.arg("-d").arg(&scratch);
    run_checked(
        javac.arg(workspace.root.join("oracle/OffloadReader.java")),
        LONG_TIMEOUT,
    )?;
    let payloads = scratch.join("payloads");
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
        .arg(&class_path);
    java.args([
        "OffloadReader",
        &minio.url(),
        Minio::BUCKET,
        Minio::KEY_ID,
        Minio::SECRET,
        key,
    ]);
    run_checked(java.arg(&payloads), LONG_TIMEOUT)?;
    Ok(std::fs::read_to_string(payloads)?)
}
