//! Runs `hulse record` or `hulse lens proxy`.

use anyhow::{Context, Result};
use hulse_test_servers::{Process, first_line};
use std::process::{Command, Stdio};

/// Starts the command on a free port in front of the broker `to`. Returns the process and its URL.
pub fn start_listening(command: &mut Command, to: &str) -> Result<(Process, String)> {
    command.args(["--listen", "127.0.0.1:0", "--to", to]);
    let mut process = Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()))?;
    let (line, _) = first_line(process.child.stderr.take())?;
    let url = line
        .split_whitespace()
        .find(|word| word.starts_with("pulsar://"));
    let url = url.with_context(|| format!("the proxy printed {line:?}"))?;
    Ok((process, url.to_owned()))
}
