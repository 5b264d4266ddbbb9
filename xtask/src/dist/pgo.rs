//! Profile-guided optimization: builds the program with counters, runs `cargo xtask train` on it, and
//! builds it again with the counts.
//!
//! A wrapper of rustc gives the flags to the workspace's crates only, so the libraries are compiled once.
//! Their generic and inline functions are compiled with their callers, and so have counts too.

use super::platform::Platform;
use crate::report::Report;
use crate::run::{run_cargo, run_shown};
use crate::workspace::Workspace;
use crate::{prepare, system};
use anyhow::{Context, Result, ensure};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the path of the optimized program. Several stages of a run share one build.
pub fn build(workspace: &Workspace, platform: &Platform) -> Result<PathBuf> {
    static PROGRAM: Mutex<Option<PathBuf>> = Mutex::new(None);
    let mut program = PROGRAM.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(path) = &*program {
        return Ok(path.clone());
    }
    let profile = record_profile(workspace, platform)?;
    println!("\n== the optimized build");
    let path = build_with(workspace, platform, "profile-use", &profile)?;
    Ok(program.insert(path).clone())
}

fn record_profile(workspace: &Workspace, platform: &Platform) -> Result<PathBuf> {
    let tool = prepare::etcd().and_then(|()| prepare::llvm_profdata()).context(
        "profile-guided optimization lacks a program; `cargo xtask dist --plain` builds without it",
    )?;
    let directory = workspace.scratch("pgo")?;
    let (counts, profile) = (directory.join("counts"), directory.join("hulse.profdata"));
    println!("\n== the instrumented build");
    let program = build_with(workspace, platform, "profile-generate", &counts)?;

    println!("\n== the training");
    let mut report = Report::default();
    let words = ["train".into(), "--hulse".into(), program.into()];
    system::run_with(workspace, words, &mut report)?;
    ensure!(report.is_empty(), "the training failed");

    // With `--sparse`, a function that never ran has no counts. It is then optimized as usual, and not
    // for size, which would slow down the features that the training leaves out.
    let mut merge = Command::new(tool);
    run_shown(
        merge
            .args(["merge", "--sparse", "-o"])
            .args([&profile, &counts]),
    )?;
    Ok(profile)
}

fn build_with(
    workspace: &Workspace,
    platform: &Platform,
    flag: &str,
    path: &Path,
) -> Result<PathBuf> {
    let quote = |it: &Path| format!("'{}'", it.to_string_lossy().replace('\'', r"'\''"));
    let (path, linker) = (
        quote(path),
        quote(&workspace.root.join("xtask/src/dist/pgo-cc")),
    );
    // Without the last flag, LLVM may optimize all code for size that is not hot, also code without counts.
    let flags = format!("-C{flag}={path} -Clinker={linker} -Cllvm-args=-pgso-cold-code-only");
    let script = format!("#!/bin/sh\nexec \"$@\" {flags}\n");
    // The wrapper's path is part of the hash in each symbol, by which counts are matched to functions. So
    // both builds use one path, and cargo does not notice a change of the flags.
    let wrapper = workspace.target.join("pgo-rustc");
    if std::fs::read_to_string(&wrapper).unwrap_or_default() != script {
        let clean = [
            "clean",
            "--workspace",
            "--profile=dist",
            "--target",
            platform.target,
        ];
        run_cargo(workspace, &clean, &[])?;
        std::fs::write(&wrapper, script)?;
        std::fs::set_permissions(&wrapper, PermissionsExt::from_mode(0o755))?;
    }
    platform.build(
        workspace,
        &[("RUSTC_WORKSPACE_WRAPPER", &wrapper.to_string_lossy())],
    )
}
