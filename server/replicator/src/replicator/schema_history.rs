//! Copies the schema versions that a remote cluster lacks, in their order.
//!
//! Each version is compatible with its predecessor, but perhaps with no other. Registered only as
//! messages use them, they could be refused. A remote whose latest schema is none of the local
//! versions has a history of its own, and gets no copies.

use hulse_events::{SchemaData, VersionedSchema};

#[derive(Default)]
pub(super) struct SchemaHistory {
    phase: Phase,
    /// The versions up to this one need no further attempt.
    latest: i64,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    ReadingLatest,
    ReadingRemote,
    /// Goes back from the latest version to the remote's schema.
    Searching(i64, Option<SchemaData>),
    Copying(i64),
}

/// The next step.
pub(super) enum Request {
    /// Read this local version, or the latest.
    Local(Option<i64>),
    RemoteLatest,
    Register(SchemaData),
    Done,
}

impl SchemaHistory {
    pub fn is_running(&self) -> bool {
        !matches!(self.phase, Phase::Idle)
    }

    pub fn covers(&self, version: i64) -> bool {
        version <= self.latest
    }

    /// Afterwards it covers at least `version`, which need not exist.
    pub fn start(&mut self, version: i64) -> Request {
        (self.phase, self.latest) = (Phase::ReadingLatest, version);
        Request::Local(None)
    }

    /// Gives up. If a message needs the schema, its own registration reports the error.
    pub fn stop(&mut self) -> Request {
        self.phase = Phase::Idle;
        Request::Done
    }

    pub fn on_local(&mut self, found: Option<VersionedSchema>) -> Request {
        match (std::mem::take(&mut self.phase), found) {
            (Phase::ReadingLatest, Some(found)) => {
                (self.phase, self.latest) = (Phase::ReadingRemote, self.latest.max(found.version));
                Request::RemoteLatest
            }
            (Phase::Searching(version, Some(remote)), Some(VersionedSchema { schema, .. }))
                if (schema.kind, &schema.data) == (remote.kind, &remote.data) =>
            {
                self.copy_after(version)
            }
            (Phase::Searching(version @ 1.., remote), Some(_)) => self.search(version - 1, remote),
            (Phase::Searching(_, None), Some(_)) => self.copy_after(-1),
            // The schema was deleted at this version.
            (Phase::Searching(version, None), None) => self.copy_after(version),
            (phase @ Phase::Copying(_), Some(found)) => {
                self.phase = phase;
                Request::Register(found.schema)
            }
            _ => Request::Done,
        }
    }

    /// Takes the remote's latest schema, or the success of a registration.
    pub fn on_remote(&mut self, latest: Option<SchemaData>) -> Request {
        match self.phase {
            Phase::Copying(version) => self.copy_after(version),
            _ => self.search(self.latest, latest),
        }
    }

    fn search(&mut self, version: i64, remote: Option<SchemaData>) -> Request {
        self.phase = Phase::Searching(version, remote);
        Request::Local(Some(version))
    }

    fn copy_after(&mut self, version: i64) -> Request {
        if version >= self.latest {
            return self.stop();
        }
        self.phase = Phase::Copying(version + 1);
        Request::Local(Some(version + 1))
    }
}
