//! The broker under test: a child process on free local ports, or a broker that is already running.

use super::BenchError;
use super::usage::Usage;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Running child brokers. Global so that the signal handler can kill them.
static CHILDREN: Mutex<Vec<Child>> = Mutex::new(Vec::new());

/// A broker process. A child process is killed on drop.
pub struct Broker {
    is_child: bool,
    pid: u32,
    /// `pulsar://127.0.0.1:PORT`
    pub url: String,
    /// The HTTP address, `127.0.0.1:PORT`.
    pub web: String,
    /// When the process was spawned.
    pub started: Instant,
}

/// A broker that is already running on this machine.
#[derive(Clone, Debug)]
pub struct ExternalBroker {
    pub url: String,
    pub pid: u32,
}

impl Broker {
    /// Attaches to a running broker.
    pub fn external(running: &ExternalBroker) -> Broker {
        Broker {
            is_child: false,
            pid: running.pid,
            url: running.url.clone(),
            web: String::new(),
            started: Instant::now(),
        }
    }

    /// Starts a broker and waits until it is ready.
    pub fn start(data: &Path, sets: &[String]) -> Result<Broker, BenchError> {
        let start_error =
            |reason: &dyn std::fmt::Display| BenchError::BrokerStart(reason.to_string());
        let program = std::env::current_exe().map_err(|error| start_error(&error))?;
        let mut command = Command::new(program);
        command.arg("standalone").arg("--data-dir").arg(data);
        // The benchmark measures the defaults, whatever file the environment names.
        command.env_remove("PULSAR_STANDALONE_CONF");
        let local = [
            "brokerServicePort=0",
            "webServicePort=0",
            "bindAddress=127.0.0.1",
            "advertisedAddress=127.0.0.1",
        ];
        for set in local.into_iter().chain(sets.iter().map(String::as_str)) {
            command.args(["--set", set]);
        }
        let started = Instant::now();
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .env("RUST_LOG", "error");
        let mut children = children();
        let mut child = command.spawn().map_err(|error| start_error(&error))?;
        let out = child.stdout.take();
        let mut broker = Broker {
            is_child: true,
            pid: child.id(),
            url: String::new(),
            web: String::new(),
            started,
        };
        children.push(child);
        drop(children);
        let mut line = String::new();
        if let Some(out) = out {
            let mut out = BufReader::new(out);
            out.read_line(&mut line)
                .map_err(|error| start_error(&error))?;
            // Drain stdout so that the broker never blocks on it.
            std::thread::spawn(move || out.read_to_end(&mut Vec::new()));
        }
        let word = |begin: &str| line.split_whitespace().find(|word| word.starts_with(begin));
        let web = word("http://").and_then(|web| web.strip_prefix("http://"));
        let (url, web) = word("pulsar://")
            .zip(web)
            .ok_or_else(|| start_error(&"see above"))?;
        broker.url = url.to_owned();
        broker.web = web.to_owned();
        Ok(broker)
    }

    /// The full name of a benchmark topic. On an external broker it is prefixed to avoid
    /// collisions.
    pub fn topic(&self, name: &str) -> String {
        let prefix = match self.is_child {
            true => String::new(),
            false => format!("bench-{}-", std::process::id()),
        };
        format!("persistent://public/default/{prefix}{name}")
    }

    /// Resource usage so far.
    pub fn usage(&self) -> Usage {
        Usage::read(self.pid)
    }

    /// Sleeps for `time` and returns the fraction of one core that the broker used.
    pub fn cpu_share_during(&self, time: Duration) -> f64 {
        let before = self.usage().cpu;
        std::thread::sleep(time);
        let used = self.usage().cpu.saturating_sub(before);
        used.as_secs_f64() / time.as_secs_f64()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let mut children = children();
        let at = children.iter().position(|child| child.id() == self.pid);
        if let Some(at) = at.filter(|_| self.is_child) {
            kill(children.swap_remove(at));
        }
    }
}

/// Kills all child brokers. No broker can be started or dropped while the guard is held.
pub fn kill_all() -> MutexGuard<'static, Vec<Child>> {
    let mut children = children();
    children.drain(..).for_each(kill);
    children
}

fn children() -> MutexGuard<'static, Vec<Child>> {
    CHILDREN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn kill(mut child: Child) {
    let _ = child.kill();
    let _ = child.wait();
}
