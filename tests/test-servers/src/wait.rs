//! Waiting for a condition that can only be polled.

use anyhow::{Context, Result};
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The result of one look at a condition: `true`, `Some` and `Ok` mean that it holds.
pub trait Attempt {
    /// What the wait returns.
    type Value;

    /// The value, or why the condition does not hold.
    fn into_result(self) -> Result<Self::Value>;
}

impl Attempt for bool {
    type Value = ();

    fn into_result(self) -> Result<()> {
        self.then_some(()).into_result()
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T> {
        self.context("the condition does not hold")
    }
}

impl<T> Attempt for Result<T> {
    type Value = T;

    fn into_result(self) -> Result<T> {
        self
    }
}

/// Repeats `attempt` until it succeeds. After `timeout`, returns its last error.
pub fn wait_until<A: Attempt>(timeout: Duration, attempt: impl FnMut() -> A) -> Result<A::Value> {
    wait_until_every(PAUSE_MIN, timeout, attempt)
}

/// Like [`wait_until`], with at least `pause` between two attempts.
pub fn wait_until_every<A: Attempt>(
    pause: Duration,
    timeout: Duration,
    mut attempt: impl FnMut() -> A,
) -> Result<A::Value> {
    let deadline = Instant::now() + timeout;
    loop {
        let started = Instant::now();
        match attempt().into_result() {
            // A costly attempt is repeated less often, to leave the CPU to what it waits for.
            Err(_) if Instant::now() < deadline => {
                std::thread::sleep((5 * started.elapsed()).min(PAUSE_MAX).max(pause));
            }
            result => return result.with_context(|| format!("after {timeout:?}")),
        }
    }
}

#[cfg(test)]
mod tests;
