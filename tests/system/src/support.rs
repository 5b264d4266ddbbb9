//! What several stages and benchmarks use.

pub mod admin;
pub mod broker;
pub mod cluster;
pub mod disks;
pub mod flink;
pub mod java;
pub mod offload;
pub mod programs;
pub mod proxy;
pub mod pulsar;
pub mod release;
pub mod secrets;

use anyhow::Result;
use hulse_test_servers::wait_until;
use std::time::Duration;

/// How long healthy servers may take to reach an expected state.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// [`wait_until`] with [`RECOVERY_TIMEOUT`].
pub fn eventually<T>(attempt: impl FnMut() -> Result<T>) -> Result<T> {
    wait_until(RECOVERY_TIMEOUT, attempt)
}
