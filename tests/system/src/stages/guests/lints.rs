//! Lints the client scenarios that no other stage lints when it builds them.

use anyhow::Result;
use std::process::Command;
use xtask::client_setup;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// Runs ruff, mypy, `javac -Xlint`, clippy and `go vet`. Needs the clients in those languages.
pub fn run(workspace: &Workspace, report: &mut Report) {
    let run = |command: &mut Command, directory: &str| -> Result<()> {
        let directory = workspace.root.join("guests").join(directory);
        run_checked(command.current_dir(directory), LONG_TIMEOUT).map(drop)
    };
    report.step("lints of the client scenarios", || {
        let python = client_setup::python(workspace, "python-new")?;
        let install = [
            "-m",
            "pip",
            "install",
            "--quiet",
            "ruff==0.17.*",
            "mypy==2.*",
        ];
        run(Command::new(&python).args(install), "python")?;
        let ruff = [
            "-m",
            "ruff",
            "check",
            "--no-cache",
            "security.py",
            "echo.py",
            "steps.py",
            "calls.py",
            "machine_load.py",
        ];
        run(Command::new(&python).args(ruff), "python")?;
        let mypy = [
            "-m",
            "mypy",
            "--strict",
            "--ignore-missing-imports",
            "--cache-dir=/dev/null",
            "echo.py",
            "steps.py",
            "calls.py",
            "machine_load.py",
        ];
        run(Command::new(&python).args(mypy), "python")?;

        let mut javac = Command::new("javac");
        javac.args(["-Xlint:all", "-Werror", "-proc:none"]);
        javac.args(["-cp", &client_setup::java(workspace)?, "-d"]);
        javac.arg(workspace.scratch("java-lints")?);
        javac.args(["Compaction.java", "CompactionLoad.java", "Echo.java"]);
        run(&mut javac, "java/src")?;

        client_setup::build_rust(workspace, &["--examples"])?;

        let mut go = Command::new("go");
        go.envs([("GOTOOLCHAIN", "local"), ("GOWORK", "off")]);
        run(
            go.args([
                "vet",
                "-mod=readonly",
                ".",
                "./calls",
                "./echo",
                "./transactions",
            ]),
            "go",
        )
    });
}
