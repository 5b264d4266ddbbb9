//! The transcript writer thread. Writes lines from all connections in arrival order.

use hulse_transcript::{Line, LineEvent};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Semaphore, mpsc};

/// Maximum number of queued lines.
const LINES_MAX: usize = 1024;

/// Maximum total size of queued lines. Beyond it senders wait, which applies backpressure to the
/// peers.
const QUEUED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Size charged per line in addition to its payload.
const LINE_OVERHEAD_BYTES: usize = 1024;

/// Sends a connection's lines to the writer.
#[derive(Clone)]
pub struct LineSender {
    started: Instant,
    /// `None` if nothing is recorded.
    lines: Option<mpsc::Sender<(Line, u32)>>,
    budget: Arc<Semaphore>,
}

/// Totals written to the transcript.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteStats {
    /// Lines.
    pub lines: u64,
    /// Connections.
    pub connections: u64,
}

impl LineSender {
    /// A sender that discards all lines.
    pub fn disabled() -> LineSender {
        LineSender {
            started: Instant::now(),
            lines: None,
            budget: Arc::new(Semaphore::new(0)),
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.lines.is_some()
    }

    /// Queues a line, waiting for capacity. If the writer has stopped, the line is dropped and the
    /// connection continues.
    pub async fn record(&self, connection: u32, event: LineEvent) {
        let Some(lines) = &self.lines else {
            return;
        };
        let at_millis = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let weight = weight_of(&event);
        if let Ok(budget) = self.budget.acquire_many(weight).await {
            budget.forget();
        }
        let line = Line {
            at_millis,
            connection,
            event,
        };
        let _ = lines.send((line, weight)).await;
    }

    /// Completes when the writer has stopped.
    pub async fn closed(&self) {
        match &self.lines {
            Some(lines) => lines.closed().await,
            None => std::future::pending().await,
        }
    }
}

/// Closes the semaphore when the writer exits, so that senders do not wait forever.
struct BudgetGuard(Arc<Semaphore>);

impl Drop for BudgetGuard {
    fn drop(&mut self) {
        self.0.close();
    }
}

fn weight_of(event: &LineEvent) -> u32 {
    let entry = match event {
        LineEvent::Frame(_, frame) => frame.payload.as_ref().map_or(0, bytes::Bytes::len),
        LineEvent::Bytes(_, bytes) => bytes.len(),
        LineEvent::Opened | LineEvent::Closed(_) => 0,
    };
    u32::try_from((entry + LINE_OVERHEAD_BYTES).min(QUEUED_BYTES_MAX)).unwrap_or(u32::MAX)
}

/// Starts the writer thread. It runs until all senders are dropped or a write fails.
pub fn start(
    mut file: Box<dyn Write + Send>,
) -> (LineSender, std::thread::JoinHandle<io::Result<WriteStats>>) {
    let (sender, mut receiver) = mpsc::channel::<(Line, u32)>(LINES_MAX);
    let budget = BudgetGuard(Arc::new(Semaphore::new(QUEUED_BYTES_MAX)));
    let line_sender = LineSender {
        started: Instant::now(),
        lines: Some(sender),
        budget: Arc::clone(&budget.0),
    };
    let writer_thread = std::thread::spawn(move || {
        let mut written = WriteStats::default();
        while let Some((line, weight)) = receiver.blocking_recv() {
            let outcome = writeln!(file, "{line}");
            budget.0.add_permits(weight as usize);
            outcome?;
            written.lines += 1;
            written.connections += u64::from(line.event == LineEvent::Opened);
            if receiver.is_empty() {
                // Keep the file current for anyone tailing it.
                file.flush()?;
            }
        }
        file.flush()?;
        Ok(written)
    });
    (line_sender, writer_thread)
}
