//! Test helpers that run `hulse standalone` on free ports and CLI commands against it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdout, Command, Output, Stdio};
use std::time::Duration;

/// A generous timeout that only a failing test reaches.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running broker, killed when dropped.
pub struct Broker {
    child: Child,
    out: BufReader<ChildStdout>,
    /// `pulsar://127.0.0.1:PORT`
    pub url: String,
    /// `127.0.0.1:PORT`
    pub binary: String,
    /// `127.0.0.1:PORT`
    pub web: String,
    /// All URLs of the ready line. Without plain ports, the fields above have no host.
    #[allow(dead_code, reason = "shared with another test suite")]
    pub urls: Vec<String>,
}

/// `hulse`, with nothing on its stdin.
pub fn hulse(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hulse"));
    command
        .args(arguments)
        .stdin(Stdio::null())
        .env_remove("RUST_LOG")
        .env_remove("PULSAR_LOG_LEVEL")
        .env_remove("HULSE_URL")
        .env_remove("HULSE_CONTEXT")
        .env_remove("PULSAR_CLIENT_CONF")
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .env_remove("PULSAR_STANDALONE_CONF");
    command
}

/// `hulse standalone` on free ports of this machine.
pub fn standalone(data: &Path, sets: &[&str]) -> Command {
    let mut command = hulse(&["standalone"]);
    command.arg("--data-dir").arg(data);
    let ports = [
        "brokerServicePort=0",
        "webServicePort=0",
        "bindAddress=127.0.0.1",
        "advertisedAddress=127.0.0.1",
    ];
    for set in ports.iter().chain(sets) {
        command.args(["--set", set]);
    }
    command
}

impl Broker {
    /// Starts a broker and waits for its ready line.
    pub fn start(data: &Path, sets: &[&str]) -> Broker {
        Broker::spawn(standalone(data, sets).stderr(Stdio::null()))
    }

    /// Like `start`, with a prepared command, for example to capture stderr.
    pub fn spawn(command: &mut Command) -> Broker {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        out.read_line(&mut line).unwrap();
        let urls = line.split_whitespace().filter(|word| word.contains("://"));
        let urls: Vec<String> = urls.map(str::to_owned).collect();
        assert!(urls.len() >= 2, "expected the ready line, got {line:?}");
        let word = |scheme: &str| {
            let word = urls.iter().find_map(|url| url.strip_prefix(scheme));
            word.unwrap_or_default().to_owned()
        };
        let (binary, web) = (word("pulsar://"), word("http://"));
        Broker {
            child,
            out,
            url: format!("pulsar://{binary}"),
            binary,
            web,
            urls,
        }
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Takes the broker's stderr, which must be piped.
    pub fn stderr(&mut self) -> ChildStderr {
        self.child.stderr.take().unwrap()
    }

    /// `kill -9`.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends a signal and waits for exit. Returns the exit code and the remaining stdout.
    pub fn signal(self, name: &str) -> (Option<i32>, String) {
        send_signal(name, self.pid());
        self.wait()
    }

    /// Like `signal`, for a process that may already have exited.
    pub fn signal_if_running(self, name: &str) -> (Option<i32>, String) {
        let _ = Command::new("kill")
            .args([format!("-{name}"), self.pid().to_string()])
            .stderr(Stdio::null())
            .status()
            .unwrap();
        self.wait()
    }

    /// Waits for exit. Returns the exit code and the remaining stdout.
    pub fn wait(mut self) -> (Option<i32>, String) {
        let mut rest = String::new();
        self.out.read_to_string(&mut rest).unwrap();
        (self.child.wait().unwrap().code(), rest)
    }

    /// The command of these words, for this broker.
    #[allow(dead_code, reason = "shared with another test suite")]
    pub fn command(&self, line: &str) -> Command {
        let mut command = hulse(&Vec::from_iter(line.split(' ')));
        command.env("HULSE_URL", format!("http://{}", self.web));
        command
    }

    /// The output of such a command, which must succeed.
    #[allow(dead_code, reason = "shared with another test suite")]
    pub fn run(&self, line: &str) -> String {
        text(run(&mut self.command(line)))
    }

    /// Publishes these messages, one after another.
    pub fn produce(&self, topic: &str, messages: &[&str]) -> String {
        let mut command = hulse(&["produce", topic, "--url", &self.url]);
        for message in messages {
            command.args(["-m", message]);
        }
        text(run(&mut command))
    }

    /// `hulse consume` of the topic `t` from its beginning.
    pub fn consumer(&self) -> Command {
        hulse(&[
            "consume", "t", "-s", "s", "-p", "earliest", "--url", &self.url,
        ])
    }

    /// Consumes `count` messages and returns the printed lines.
    pub fn consume(&self, topic: &str, count: usize, more: &[&str]) -> Vec<String> {
        let count = count.to_string();
        let mut command = hulse(&[
            "consume", topic, "-n", &count, "-p", "earliest", "--url", &self.url,
        ]);
        text(run(command.args(more)))
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// Sends a GET request and returns the status and body.
    pub fn get(&self, path: &str) -> (u16, String) {
        let mut socket = TcpStream::connect(&self.web).unwrap();
        write!(
            socket,
            "GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n",
            self.web
        )
        .unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        let status = response.split_whitespace().nth(1).unwrap().parse().unwrap();
        (
            status,
            response.split_once("\r\n\r\n").unwrap().1.to_owned(),
        )
    }

    /// The value of the first metric line that starts with `prefix`.
    pub fn metric(&self, prefix: &str) -> Option<f64> {
        let metrics = self.get("/metrics").1;
        let line = metrics.lines().find(|line| line.starts_with(prefix))?;
        line.rsplit(' ').next()?.parse().ok()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal to a process.
pub fn send_signal(name: &str, pid: u32) {
    let signal = [format!("-{name}"), pid.to_string()];
    assert!(
        Command::new("kill")
            .args(signal)
            .status()
            .unwrap()
            .success()
    );
}

/// Runs a command to completion. Panics on timeout.
pub fn run(command: &mut Command) -> Output {
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    wait_for_exit(command.spawn().unwrap())
}

/// Like `run`, with this on its stdin.
#[allow(dead_code, reason = "shared with another test suite")]
pub fn run_with_input(command: &mut Command, input: &[u8]) -> Output {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    wait_for_exit(child)
}

/// Waits for a process to exit. Panics on timeout.
pub fn wait_for_exit(child: Child) -> Output {
    wait_with_timeout(TIMEOUT, child)
}

/// Like `wait_for_exit`, with a custom timeout.
pub fn wait_with_timeout(timeout: Duration, child: Child) -> Output {
    let pid = child.id().to_string();
    let (sender, receiver) = std::sync::mpsc::channel();
    // Read the output while the process runs, so that it does not block on a full pipe.
    std::thread::spawn(move || sender.send(child.wait_with_output()));
    match receiver.recv_timeout(timeout) {
        Ok(output) => output.unwrap(),
        Err(_) => {
            let _ = Command::new("kill").args(["-KILL", &pid]).status();
            panic!("the process did not exit; output: {:?}", receiver.recv());
        }
    }
}

/// Asserts success and returns stdout.
pub fn text(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Asserts failure and returns the exit code and stderr.
pub fn failure(output: Output) -> (Option<i32>, String) {
    assert!(!output.status.success(), "{output:?}");
    (
        output.status.code(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

/// Runs a task of `oracle/pulsar` on a directory, and returns whether it succeeded.
pub fn run_apache(task: &str, data: &Path, settings: &[&str]) -> bool {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../oracle/pulsar"));
    script.arg(task).arg(data).args(settings);
    script.status().is_ok_and(|status| status.success())
}
