//! The user's echo program, as a child process.

use crate::client_time::Sample;
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How much of the program's latest output is kept for the report.
const LINES_MAX: usize = 20;
const LINE_BYTES_MAX: u64 = 400;

/// How long the output of a killed program may take to end. A descendant that has left the process
/// group can keep it open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq)]
pub enum Status {
    Running,
    /// It has printed `done` or exited successfully.
    Done,
    /// It has exited with this status.
    Failed(String),
}

/// What a session needs of the program.
pub trait Program {
    /// Starts a session with this service URL.
    fn begin(&mut self, url: &str) -> io::Result<()>;

    fn status(&mut self) -> Status;

    /// How much of the interval that has just passed counts towards a timeout.
    fn time_within(&mut self, interval: Duration) -> Duration;

    /// Ends the program and returns its last lines. The next session starts it again.
    fn kill(&mut self) -> Vec<String>;
}

/// A command that is started when needed, and serves sessions until one fails.
pub struct Process {
    program: OsString,
    arguments: Vec<OsString>,
    running: Option<Running>,
}

struct Running {
    child: Child,
    output: Arc<Mutex<Output>>,
    readers: [JoinHandle<()>; 2],
    sample: Sample,
}

#[derive(Default)]
struct Output {
    lines: VecDeque<String>,
    is_done: bool,
}

impl Process {
    pub fn new(program: OsString, arguments: Vec<OsString>) -> Process {
        Process {
            program,
            arguments,
            running: None,
        }
    }

    fn spawn(&self) -> io::Result<Running> {
        let mut child = Command::new(&self.program)
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // A wrapper script's children must end with it.
            .process_group(0)
            .spawn()?;
        let output = Arc::default();
        let readers = [
            collect(child.stdout.take(), &output),
            collect(child.stderr.take(), &output),
        ];
        Ok(Running {
            child,
            output,
            readers,
            sample: Sample::default(),
        })
    }
}

impl Program for Process {
    fn begin(&mut self, url: &str) -> io::Result<()> {
        self.running
            .take_if(|it| !matches!(it.child.try_wait(), Ok(None)));
        let running = match self.running.take() {
            Some(running) => running,
            None => self.spawn()?,
        };
        let running = self.running.insert(running);
        *lock(&running.output) = Output::default();
        if let Some(input) = &mut running.child.stdin {
            // If the program has exited, `status` says so.
            let _ = input.write_all(format!("{url}\n").as_bytes());
        }
        Ok(())
    }

    fn status(&mut self) -> Status {
        let Some(running) = &mut self.running else {
            return Status::Done;
        };
        match running.child.try_wait() {
            _ if lock(&running.output).is_done => Status::Done,
            Ok(None) => Status::Running,
            Ok(Some(status)) if status.success() => Status::Done,
            Ok(Some(status)) => Status::Failed(status.to_string()),
            Err(error) => Status::Failed(error.to_string()),
        }
    }

    fn time_within(&mut self, interval: Duration) -> Duration {
        let Some(running) = &mut self.running else {
            return interval;
        };
        let sample = Sample::take(Path::new("/proc"), running.child.id());
        sample.time_since(std::mem::replace(&mut running.sample, sample), interval)
    }

    fn kill(&mut self) -> Vec<String> {
        let Some(running) = self.running.take() else {
            return Vec::new();
        };
        running.kill_group();
        let killed = Instant::now();
        while !running.readers.iter().all(JoinHandle::is_finished)
            && killed.elapsed() < OUTPUT_TIMEOUT
        {
            std::thread::sleep(Duration::from_millis(1));
        }
        lock(&running.output).lines.drain(..).collect()
    }
}

impl Running {
    fn kill_group(&self) {
        // This fails if the group has already ended.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill_group();
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn lock(output: &Mutex<Output>) -> MutexGuard<'_, Output> {
    output.lock().unwrap_or_else(PoisonError::into_inner)
}

fn collect(
    pipe: Option<impl Read + Send + 'static>,
    output: &Arc<Mutex<Output>>,
) -> JoinHandle<()> {
    let output = Arc::clone(output);
    std::thread::spawn(move || {
        let Some(mut pipe) = pipe.map(BufReader::new) else {
            return;
        };
        let mut line = Vec::new();
        while let Ok(1..) = (&mut pipe)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
        {
            let text = String::from_utf8_lossy(&line)
                .trim_end()
                .replace('\t', "    ");
            line.clear();
            let mut output = lock(&output);
            output.is_done |= text == "done";
            if output.lines.len() == LINES_MAX {
                output.lines.pop_front();
            }
            output.lines.push_back(text);
        }
    })
}
