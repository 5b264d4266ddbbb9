//! Limits the ephemeral nodes of a session.
//!
//! When a session ends, ZooKeeper writes all their paths into one record. It does not check its size,
//! but at its next start it cannot read one above `jute.maxbuffer`, which is 1 MiB by default.

use super::{Connection, failure};
use crate::connection::Failure;
use hulse_metadata_store::MetadataError;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::Instant;

const PATHS_BYTES_MAX: usize = 900_000;

/// A path's length field and sequence number.
const PATH_OVERHEAD_BYTES: usize = 14;

/// How long a count that was too high stands.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(1);

/// An upper bound of the record. Deletions only count when the server is asked, because other sessions
/// delete nodes too.
#[derive(Default)]
pub(super) struct Ephemerals {
    /// What the server has listed, with what was being created then. `None` for a resumed session.
    counted: Cell<Option<usize>>,
    /// All creations so far, and those of them that have not ended.
    added: Cell<usize>,
    pending: Cell<usize>,
    /// `added` when the count began.
    added_before: Cell<usize>,
    refused_at: Cell<Option<Instant>>,
}

/// A creation that has not ended.
pub(super) struct Reservation<'a>(&'a Ephemerals, usize);

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.0.pending.set(self.0.pending.get() - self.1);
    }
}

impl Ephemerals {
    pub fn of_new_session() -> Ephemerals {
        Ephemerals {
            counted: Cell::new(Some(0)),
            ..Ephemerals::default()
        }
    }

    fn has_room(&self, bytes: usize) -> bool {
        let since = self.added.get() - self.added_before.get();
        (self.counted.get()).is_some_and(|counted| counted + since + bytes <= PATHS_BYTES_MAX)
    }
}

impl Connection {
    /// Makes room for a node, whose path is in ZooKeeper's form.
    pub(super) async fn reserve_ephemeral(&self, path: &str) -> Result<Reservation<'_>, Failure> {
        let (all, bytes) = (&self.ephemerals, path.len() + PATH_OVERHEAD_BYTES);
        if !all.has_room(bytes) {
            let _counting = self.counting.lock().await;
            let is_due = (all.refused_at.get()).is_none_or(|at| at.elapsed() >= RECOUNT_INTERVAL);
            if is_due && !all.has_room(bytes) {
                let (added, pending) = (all.added.get(), all.pending.get());
                let listed = self.client.list_ephemerals("/").await;
                let listed = listed.map_err(|error| failure(path, error))?;
                let listed: usize = listed.iter().map(|it| it.len() + PATH_OVERHEAD_BYTES).sum();
                all.counted.set(Some(listed + pending));
                all.added_before.set(added);
                all.refused_at
                    .set((!all.has_room(bytes)).then(Instant::now));
            }
        }
        if !all.has_room(bytes) {
            let reason = format!(
                "the ephemeral keys of this process would exceed {PATHS_BYTES_MAX} bytes, which ZooKeeper could not \
                 recover from: use fewer bundles or more brokers"
            );
            return Err(MetadataError::Io(path.to_owned(), reason).into());
        }
        all.added.set(all.added.get() + bytes);
        all.pending.set(all.pending.get() + bytes);
        Ok(Reservation(all, bytes))
    }
}
