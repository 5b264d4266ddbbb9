//! What comes from outside is fetched while the first steps keep the processors busy: a run in a new clone waits for
//! registries otherwise.

use crate::workspace::Workspace;
use crate::{client_compat, pulsar};

/// Does `work`, and fetches the guests and Apache Pulsar meanwhile. What cannot be had is told by the step that needs it,
/// which tries again.
pub fn while_fetching<T>(workspace: &Workspace, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            client_compat::prepare_all(workspace, &[]);
            // After them: two Mavens would write into the same local repository.
            pulsar::fetch(workspace).ok();
        });
        work()
    })
}
