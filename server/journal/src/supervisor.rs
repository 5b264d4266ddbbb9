//! Supervises essential threads. If one fails, the process exits rather than risk corrupting data.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;
use tokio::sync::watch;

/// Records the first fatal error.
#[derive(Clone)]
pub struct Supervisor {
    first_failure: watch::Sender<Option<String>>,
}

/// Stack size for supervised threads, which do not recurse.
const STACK_BYTES: usize = 512 * 1024;

impl Default for Supervisor {
    fn default() -> Supervisor {
        Supervisor {
            first_failure: watch::channel(None).0,
        }
    }
}

impl Supervisor {
    /// Logs a fatal error and requests process exit. Only the first reason is kept.
    pub fn fail(&self, reason: String) {
        self.first_failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            if is_first {
                *failure = Some(reason.clone());
            }
            is_first
        });
        tracing::error!("{reason}");
    }

    /// Waits for a fatal error and returns its reason.
    pub async fn failed(&self) -> String {
        let mut receiver = self.first_failure.subscribe();
        // The sender lives in `self`, so the wait ends with a failure or not at all.
        match receiver.wait_for(Option::is_some).await {
            Ok(failure) => failure.clone().unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    }

    /// Starts a thread whose panic ends the process.
    pub fn spawn(
        &self,
        name: &str,
        work: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        let supervisor = self.clone();
        let thread = name.to_owned();
        let builder = std::thread::Builder::new().name(name.to_owned());
        builder.stack_size(STACK_BYTES).spawn(move || {
            supervisor.catch_panic(&thread, work);
        })
    }

    /// Runs `work` and treats a panic as fatal. Returns `None` if it panicked.
    pub fn catch_panic<T>(&self, thread: &str, work: impl FnOnce() -> T) -> Option<T> {
        let panic = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(done) => return Some(done),
            Err(panic) => panic,
        };
        self.fail(format!(
            "the {thread} thread panicked: {}. The process is exiting to avoid corrupting data; \
             confirmed writes are safe. Restart it and report this bug",
            panic_message(panic.as_ref())
        ));
        None
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no panic message")
}

#[cfg(test)]
mod tests;
