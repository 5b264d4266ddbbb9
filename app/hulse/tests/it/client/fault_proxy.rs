//! `hulse lens proxy` in front of the broker under test.

use crate::client::support::{Fixture, builder};
use crate::support::hulse;
use hulse_client::ClientBuilder;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

/// Killed when dropped.
pub struct FaultProxy {
    child: Child,
    url: String,
}

impl FaultProxy {
    pub fn start(fixture: &Fixture, rules: &str, seed: u64) -> FaultProxy {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, rules).unwrap();
        let mut command = hulse(&["lens", "proxy", "--listen", "127.0.0.1:0"]);
        command.args(["--to", &fixture.url, "--seed", &seed.to_string()]);
        command
            .args(["--log-level", "off", "--faults"])
            .arg(file.path());
        let command = command.stdout(Stdio::null()).stderr(Stdio::piped());
        let (mut child, mut line) = (command.spawn().unwrap(), String::new());
        let mut output = BufReader::new(child.stderr.as_mut().unwrap());
        output.read_line(&mut line).unwrap();
        let url = line.split(' ').find(|word| word.starts_with("pulsar://"));
        let url = url.unwrap_or_else(|| panic!("{line}")).to_owned();
        FaultProxy { child, url }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn client(&self) -> ClientBuilder {
        builder(&self.url)
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}
