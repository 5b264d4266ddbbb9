//! Writes stdout on a separate thread, so that a slow or closed pipe does not stall the broker
//! connection.

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use std::io::{self, Write};
use std::thread::spawn;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// Maximum bytes queued for stdout. Messages not yet queued can still be discarded.
const BYTES_MAX: usize = 16 * 1024;

/// Maximum queued jobs.
const JOBS_MAX: usize = 256;

/// Text to write, and the token returned once it is written.
struct Job<T> {
    text: Vec<u8>,
    token: T,
}

/// Writes texts in order and returns each one's token when it is written.
pub struct Printer<T> {
    /// `None` signals that stdout was closed.
    jobs: Sender<Option<Job<T>>>,
    printed: Receiver<io::Result<Job<T>>>,
    pending_jobs: usize,
    pending_bytes: usize,
}

impl<T: Send + 'static> Printer<T> {
    /// Starts the writer, and a watcher that detects a closed stdout even when there is nothing to
    /// write.
    pub fn start() -> Printer<T> {
        // One extra slot for the close signal.
        let (jobs, to_print) = channel(JOBS_MAX + 1);
        let (completions, printed) = channel(JOBS_MAX + 1);
        spawn(move || print(to_print, &completions));
        let watch = jobs.clone();
        spawn(move || {
            wait_for_stdout_close();
            // The writer may have exited.
            let _ = watch.blocking_send(None);
        });
        Printer {
            jobs,
            printed,
            pending_jobs: 0,
            pending_bytes: 0,
        }
    }

    /// Whether another text may be queued.
    pub fn has_capacity(&self) -> bool {
        self.pending_jobs < JOBS_MAX && self.pending_bytes < BYTES_MAX
    }

    /// Whether any queued text is still unwritten.
    pub fn is_busy(&self) -> bool {
        self.pending_jobs > 0
    }

    /// Queues a text. The caller must check `has_capacity` first.
    pub fn print(&mut self, text: Vec<u8>, token: T) {
        self.pending_jobs += 1;
        self.pending_bytes += text.len();
        // If the writer has exited, it has already reported the error.
        let _ = self.jobs.try_send(Some(Job { text, token }));
    }

    /// Returns the token of the next written text. An error is final. Cancel safe.
    pub async fn printed(&mut self) -> io::Result<T> {
        let printed = self.printed.recv().await;
        match printed.unwrap_or_else(|| Err(io::ErrorKind::BrokenPipe.into())) {
            Ok(job) => {
                self.pending_jobs -= 1;
                self.pending_bytes -= job.text.len();
                Ok(job.token)
            }
            Err(error) => {
                self.pending_jobs = 0;
                Err(error)
            }
        }
    }
}

fn print<T>(mut jobs: Receiver<Option<Job<T>>>, completions: &Sender<io::Result<Job<T>>>) {
    while let Some(job) = jobs.blocking_recv() {
        let printed = match job {
            Some(job) => write(&job.text).map(|()| job),
            None => Err(io::ErrorKind::BrokenPipe.into()),
        };
        let is_last = printed.is_err();
        if completions.blocking_send(printed).is_err() || is_last {
            return;
        }
    }
}

fn write(text: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text)?;
    out.flush()
}

/// Blocks until the reading end of stdout is closed. Never returns for a regular file.
fn wait_for_stdout_close() {
    let out = io::stdout();
    // `poll` always reports errors and hangups.
    let mut watched = [PollFd::new(&out, PollFlags::empty())];
    while matches!(poll(&mut watched, None), Ok(0) | Err(Errno::INTR)) {}
}
