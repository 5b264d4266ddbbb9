//! Downloads test dependencies during the first CPU-bound steps, so that a fresh clone does not
//! wait for registries later.

use crate::workspace::Workspace;
use crate::{client_compat, pulsar};

/// Runs `work` while fetching the client libraries and Apache Pulsar. Failures are ignored; the
/// step that needs a download retries it and reports the error.
pub fn while_fetching<T>(workspace: &Workspace, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            client_compat::prepare_all(workspace, &[]);
            // Not in parallel: two Maven processes would write to the same local repository.
            pulsar::fetch(workspace).ok();
        });
        work()
    })
}
