//! Builds and drives programs that use the real Java client.
//!
//! A program reads one command per line and answers each with one line: `ok RESULT` or `FAILED
//! REASON`. It sets its own timeouts, and exits at the end of its input.

use anyhow::{Context, Result, bail};
use hulse_test_servers::Process;
use std::io::{BufRead, BufReader, Write};
use std::process::{ChildStdout, Command, ExitStatus, Stdio};
use xtask::client_setup;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// Makes a JVM cheaper to start and slower at its peak.
pub const FAST_START: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// Compiles `guests/java-cluster` with all lints as errors and returns its class path.
pub fn build(workspace: &Workspace) -> Result<String> {
    compile(workspace, "java-cluster", &client_setup::java(workspace)?)
}

/// Like [`build`], for the programs in `guests/java-transactions`.
pub fn build_transactions(workspace: &Workspace) -> Result<String> {
    let jars = client_setup::java_jars(workspace)?;
    compile(
        workspace,
        "java-transactions",
        &format!("{}/*", jars.display()),
    )
}

/// Like [`build`], for `guests/GUEST/src` with the class path `client`.
pub fn compile(workspace: &Workspace, guest: &str, client: &str) -> Result<String> {
    let classes = workspace.client_cache().join(guest);
    let guests = workspace.root.join("guests");
    let mut javac = Command::new("javac");
    javac.args(FAST_START.map(|option| format!("-J{option}")));
    javac.args(["-Xlint:all", "-Werror", "-proc:none"]);
    javac.args(["-cp", client, "-d"]).arg(&classes);
    javac.arg(guests.join("java-cluster/src/Commands.java"));
    for source in std::fs::read_dir(guests.join(guest).join("src"))? {
        javac.arg(source?.path());
    }
    run_checked(&mut javac, LONG_TIMEOUT)?;
    Ok(format!("{client}:{}", classes.display()))
}

/// A running program; killed on drop.
pub struct Program {
    process: Process,
    output: BufReader<ChildStdout>,
}

impl Program {
    /// `arguments` are the JVM's options, the class name and the program's arguments.
    pub fn start(class_path: &str, arguments: &[&str]) -> Result<Program> {
        let mut java = Command::new("java");
        Program::spawn(java.args(["-cp", class_path]).args(arguments))
    }

    /// Starts any program that answers commands in this way.
    pub fn spawn(command: &mut Command) -> Result<Program> {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = BufReader::new(process.child.stdout.take().context("no standard output")?);
        Ok(Program { process, output })
    }

    /// Sends a command and returns its result.
    pub fn request(&mut self, command: &str) -> Result<String> {
        self.send(command)?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        match line.trim_end_matches('\n').split_once(' ') {
            Some(("ok", result)) => Ok(result.to_owned()),
            Some(("FAILED", reason)) => bail!("{command}: {reason}"),
            _ => bail!("{command}: the client answered {line:?}"),
        }
    }

    /// Writes a line, and waits for no answer.
    pub fn send(&mut self, command: &str) -> Result<()> {
        let input = self
            .process
            .child
            .stdin
            .as_mut()
            .context("no standard input")?;
        writeln!(input, "{command}").context("the client has exited")
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Ends its input and waits for it to exit.
    pub fn finish(mut self) -> Result<ExitStatus> {
        self.process.wait()
    }
}
