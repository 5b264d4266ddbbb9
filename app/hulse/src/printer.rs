//! Stdout, written by a thread of its own: whoever reads it may take their time, or go, while the broker is served.

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use std::io::{self, Write};
use std::thread::spawn;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// What may be on its way to stdout at a time, bytes. The rest can still be taken back.
const BYTES_MAX: usize = 16 * 1024;

/// How many texts may be.
const JOBS_MAX: usize = 256;

/// Text to be written, and what it shows.
struct Job<T> {
    text: Vec<u8>,
    token: T,
}

/// Writes texts in their order, and says of each what it showed once it is out.
pub struct Printer<T> {
    /// `None`: nobody reads any more.
    jobs: Sender<Option<Job<T>>>,
    printed: Receiver<io::Result<Job<T>>>,
    pending_jobs: usize,
    pending_bytes: usize,
}

impl<T: Send + 'static> Printer<T> {
    /// Begins to watch stdout, too: who waits for a message that may never come has to notice that nobody reads.
    pub fn start() -> Printer<T> {
        // One more, for the news that nobody reads.
        let (jobs, to_print) = channel(JOBS_MAX + 1);
        let (completions, printed) = channel(JOBS_MAX + 1);
        spawn(move || print(to_print, &completions));
        let watch = jobs.clone();
        spawn(move || {
            wait_for_stdout_close();
            // The printer may be gone already.
            let _ = watch.blocking_send(None);
        });
        Printer {
            jobs,
            printed,
            pending_jobs: 0,
            pending_bytes: 0,
        }
    }

    /// Whether another text is to be handed over yet.
    pub fn has_capacity(&self) -> bool {
        self.pending_jobs < JOBS_MAX && self.pending_bytes < BYTES_MAX
    }

    /// Whether something is not written that was handed over.
    pub fn is_busy(&self) -> bool {
        self.pending_jobs > 0
    }

    /// Hands over a text. There has to be room for it.
    pub fn print(&mut self, text: Vec<u8>, token: T) {
        self.pending_jobs += 1;
        self.pending_bytes += text.len();
        // If the printer is gone, it has said why.
        let _ = self.jobs.try_send(Some(Job { text, token }));
    }

    /// The next that is out. After an error nothing else will be. May be dropped and called again.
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

/// Ends when the other side of stdout is closed. Of a file it never does.
fn wait_for_stdout_close() {
    let out = io::stdout();
    // Errors and hang-ups are told without being asked for.
    let mut watched = [PollFd::new(&out, PollFlags::empty())];
    while matches!(poll(&mut watched, None), Ok(0) | Err(Errno::INTR)) {}
}
