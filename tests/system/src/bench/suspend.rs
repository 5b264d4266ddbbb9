//! Keeps a server from running.

use anyhow::Result;
use hulse_test_servers::signal;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};

/// Keeps a process suspended until dropped.
pub struct SuspendGuard(u32);

impl SuspendGuard {
    /// Flushes the file systems first.
    pub fn suspend(pid: u32) -> Result<SuspendGuard> {
        run_checked(&mut Command::new("sync"), LONG_TIMEOUT)?;
        signal(pid, "STOP").map(|()| SuspendGuard(pid))
    }

    /// Suspends the processes of all sides but one.
    pub fn all_but(pids: &[u32], side: usize) -> Result<Vec<SuspendGuard>> {
        let others = pids.iter().filter(|pid| **pid != pids[side]);
        others.map(|pid| SuspendGuard::suspend(*pid)).collect()
    }
}

impl Drop for SuspendGuard {
    fn drop(&mut self) {
        // If the process has exited, the next request reports it.
        signal(self.0, "CONT").ok();
    }
}
