//! The calls that an application makes to a client library.
//!
//! One program for each language serves many histories. A connection to it stands for one client,
//! and carries a [`Call`] or its result in each line, as JSON.

mod in_process;

use super::application::{ConsumerOptions, Kind, ProducerOptions};
use crate::support::java;
use anyhow::{Context, Result, ensure};
use hulse_reference_model::Position;
use hulse_test_servers::{Process, first_line};
use in_process::InProcess;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use xtask::client_setup;
use xtask::workspace::Workspace;

/// The property with a message's number.
pub const NUMBER_PROPERTY: &str = "number";

/// Exceeds the libraries' operation timeouts and their longest wait before they reconnect.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Library {
    Java,
    Python,
    Go,
    HulseClient,
}

/// After `Begin`, sends and acks belong to that transaction.
#[derive(Serialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub enum Call<'a> {
    Connect {
        url: &'a str,
        has_transactions: bool,
    },
    CreateProducer {
        topic: &'a str,
        schema: Option<&'a str>,
        options: &'a ProducerOptions,
    },
    /// Sends all, and then returns an error or `null` for each.
    Send {
        messages: &'a [Outgoing],
    },
    CloseProducer,
    Subscribe(Subscribe<'a>),
    /// Returns an [`Incoming`] or `null`.
    Receive {
        wait_ms: u64,
    },
    Ack {
        handle: usize,
        is_cumulative: bool,
    },
    Nack {
        handle: usize,
    },
    /// Asks for everything unacknowledged. Only Java's program has it.
    Redeliver,
    CloseConsumer,
    /// Returns the transaction's id.
    Begin {
        timeout_ms: u64,
    },
    Commit,
    Abort,
}

#[derive(Serialize)]
pub struct Subscribe<'a> {
    pub topic: &'a str,
    pub subscription: &'a str,
    pub kind: Kind,
    pub name: String,
    pub dead_letters: Option<DeadLetterPolicy>,
    pub options: &'a ConsumerOptions,
}

#[derive(Serialize)]
pub struct DeadLetterPolicy {
    pub topic: String,
    pub max_deliveries: u32,
    /// Whether messages can be too large for one entry. Go must be told.
    pub has_chunking: bool,
}

#[derive(Serialize)]
pub struct Outgoing {
    pub number: String,
    pub key: String,
    pub payload: String,
}

#[derive(Serialize, Deserialize)]
pub struct Incoming {
    /// Names this delivery in an ack or a nack.
    pub handle: usize,
    pub topic: String,
    pub position: Position,
    pub number: String,
    pub key: String,
    pub payload: String,
}

/// What a library returns: a value, or the text of its error.
pub type Answer<T> = Result<T, String>;

/// The programs of the libraries, and the runtime of `hulse-client`.
pub struct Libraries {
    programs: BTreeMap<Library, Arc<Mutex<Program>>>,
    runtime: Runtime,
}

struct Program {
    command: Command,
    process: Option<Process>,
    address: String,
}

impl Libraries {
    /// Builds the programs, and returns a set for each job. They write their errors to files in `logs`.
    pub fn prepare(
        workspace: &Workspace,
        used: BTreeSet<Library>,
        jobs: usize,
        logs: &Path,
    ) -> Result<Vec<Libraries>> {
        let mut sets = Vec::new();
        for _ in 0..jobs {
            sets.push(Libraries {
                programs: BTreeMap::new(),
                runtime: Runtime::new()?,
            });
        }
        for library in used {
            let Some(command) = build(workspace, library)? else {
                continue;
            };
            let log = File::create(logs.join(format!("{library:?}.log").to_lowercase()))?;
            // A crash must not fail another job's history. Java's library cannot crash its process, which is costly.
            let sharing = if library == Library::Java { jobs } else { 1 };
            for group in sets.chunks_mut(sharing) {
                let program = Arc::new(Mutex::new(Program::new(&command, log.try_clone()?)));
                for set in group {
                    set.programs.insert(library, program.clone());
                }
            }
        }
        Ok(sets)
    }

    pub fn runtime(&self) -> &Handle {
        self.runtime.handle()
    }

    /// A client that is not connected yet. It closes when it is dropped.
    pub fn client(&self, library: Library) -> Result<Client> {
        let Some(program) = self.programs.get(&library) else {
            return Ok(Client::InProcess(Box::new(InProcess::new(
                self.runtime().clone(),
            ))));
        };
        let socket = program.lock().expect("not poisoned").connect()?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(CALL_TIMEOUT))?;
        Ok(Client::Remote(BufReader::new(socket)))
    }
}

fn build(workspace: &Workspace, library: Library) -> Result<Option<Command>> {
    Ok(Some(match library {
        Library::Java => {
            let jars = format!("{}/*", client_setup::java_jars(workspace)?.display());
            let class_path = java::compile(workspace, "java-histories", &jars)?;
            let mut command = Command::new("java");
            command
                .args(java::FAST_START)
                .args(["-cp", &class_path, "Calls"]);
            command
        }
        Library::Python => {
            let mut command = Command::new(client_setup::python(workspace, "python-new")?);
            command
                .args(["-X", "faulthandler"])
                .arg(workspace.root.join("guests/python/calls.py"));
            command
        }
        Library::Go => Command::new(client_setup::go(workspace, "./calls", "calls")?),
        Library::HulseClient => return Ok(None),
    }))
}

impl Program {
    fn new(line: &Command, log: File) -> Program {
        let mut command = Command::new(line.get_program());
        command
            .args(line.get_args())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log);
        Program {
            command,
            process: None,
            address: String::new(),
        }
    }

    /// Starts the program at its first use, and after a crash.
    fn connect(&mut self) -> Result<TcpStream> {
        if !self.process.as_mut().is_some_and(Process::is_running) {
            let process = self.process.insert(Process::spawn(&mut self.command)?);
            (self.address, _) = first_line(process.child.stdout.take())?;
        }
        TcpStream::connect(self.address.trim())
            .context("the library's program does not listen; see its log")
    }
}

/// A library's client, with one producer or consumer at a time.
pub enum Client {
    Remote(BufReader<TcpStream>),
    InProcess(Box<InProcess>),
}

impl Client {
    /// The outer error means that the library hangs or has crashed.
    pub fn call<T: DeserializeOwned>(&mut self, call: &Call<'_>) -> Result<Answer<T>> {
        self.exchange(call)
            .with_context(|| format!("the call {} has no result", serde_json::json!(call)["call"]))
    }

    fn exchange<T: DeserializeOwned>(&mut self, call: &Call<'_>) -> Result<Answer<T>> {
        match self {
            Client::InProcess(client) => Ok(match client.call(call)? {
                Ok(value) => Ok(serde_json::from_value(value)?),
                Err(error) => Err(error),
            }),
            Client::Remote(socket) => {
                let request = serde_json::to_string(call)? + "\n";
                socket.get_mut().write_all(request.as_bytes())?;
                let mut line = String::new();
                ensure!(
                    socket.read_line(&mut line)? > 0,
                    "the program has crashed; see its log"
                );
                Ok(serde_json::from_str(&line)?)
            }
        }
    }
}
