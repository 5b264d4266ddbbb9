//! Runs `hulse-bare-relay`, which is the floor of `cargo xtask bench pulsar`.

use anyhow::Result;
use hulse_test_servers::{Server, free_port, wait_until};
use std::io::Read;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_cargo};
use xtask::workspace::Workspace;

const PROGRAM: &str = "hulse-bare-relay";

/// A release build of the relay on loopback; killed on drop.
pub struct BareRelay {
    server: Server,
    count_port: u16,
}

impl BareRelay {
    /// Builds and starts it. It writes to `directory`.
    pub fn start(workspace: &Workspace, directory: &Path) -> Result<BareRelay> {
        let build = ["build", "--locked", "--release", "--package", PROGRAM];
        run_cargo(workspace, &build, &[])?;
        let (port, count_port) = (free_port()?, free_port()?);
        let mut command = Command::new(workspace.target.join("release").join(PROGRAM));
        command.arg(directory);
        command.args([port.to_string(), count_port.to_string()]);
        let server = Server::of_command(command, format!("127.0.0.1:{port}"))?;
        let relay = BareRelay { server, count_port };
        wait_until(LONG_TIMEOUT, || relay.count_messages().is_ok())?;
        Ok(relay)
    }

    pub fn address(&self) -> &str {
        self.server.address()
    }

    pub fn pid(&self) -> u32 {
        self.server.pid()
    }

    /// The messages that it has received plus those that it has delivered.
    pub fn count_messages(&self) -> Result<u64> {
        let mut text = String::new();
        TcpStream::connect(("127.0.0.1", self.count_port))?.read_to_string(&mut text)?;
        Ok(text.parse()?)
    }
}
