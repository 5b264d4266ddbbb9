//! The keys, and the commits that store them as records on `<stream>.metadata`.
//!
//! | Field | Content |
//! | --- | --- |
//! | label | The commit's number, from 1; 1 for a snapshot, else 0; the sequence number of the last snapshot before it, or 1 |
//! | body | A list of [`Change`] in postcard's encoding |
//!
//! A snapshot replaces all keys. The numbers reveal a missing commit.

use crate::Error;
use crate::record::{Header, Record, Span};
use crate::scan::{Content, Scan};
use crate::stream::Stream;
use async_nats::Subject;
use bytes::Bytes;
use hulse_metadata_store::{Stat, Tree, path};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A snapshot is due when the commits since the last one are larger than it, and larger than this.
const LOG_BYTES_MIN: usize = 1024 * 1024;

/// What a message costs beyond its body, so that many small commits also lead to a snapshot.
const MESSAGE_BYTES: usize = 256;

#[derive(Serialize, Deserialize)]
enum Change {
    Put {
        path: String,
        value: Bytes,
        version: i64,
        created_ms: u64,
        modified_ms: u64,
    },
    Delete(String),
    /// The next number of a sequential key below a path.
    NextNumber(String, u64),
}

impl Change {
    fn put(path: &str, value: Bytes, stat: Stat) -> Change {
        Change::Put {
            path: path.to_owned(),
            value,
            version: stat.version,
            created_ms: stat.created_ms,
            modified_ms: stat.modified_ms,
        }
    }

    fn apply(self, tree: &mut Tree) {
        match self {
            Change::Put {
                path,
                value,
                version,
                created_ms,
                modified_ms,
            } => {
                let stat = Stat {
                    version,
                    incarnation: created_ms,
                    created_ms,
                    modified_ms,
                    ephemeral: false,
                };
                tree.restore(path, Some((value, stat)));
            }
            Change::Delete(path) => tree.restore(path, None),
            Change::NextNumber(parent, next) => tree.restore_next_number(parent, next),
        }
    }
}

pub(crate) struct Commit {
    number: i64,
    is_snapshot: bool,
    log_start: u64,
    body: Bytes,
}

impl Commit {
    pub fn label(&self) -> [i64; 3] {
        [self.number, self.is_snapshot.into(), self.log_start as i64]
    }

    pub fn body(&self) -> Bytes {
        self.body.clone()
    }

    fn parse(label: &[i64], body: Bytes) -> Result<Commit, String> {
        match *label {
            [number, is_snapshot, log_start @ (1..)] => Ok(Commit {
                number,
                is_snapshot: is_snapshot == 1,
                log_start: log_start as u64,
                body,
            }),
            _ => Err(format!("a commit has the label {label:?}")),
        }
    }
}

#[derive(Default)]
pub(crate) struct State {
    tree: Tree,
    last_commit: i64,
    /// The first sequence number of the last snapshot.
    snapshot_at: Option<u64>,
    snapshot_bytes: usize,
    bytes_since_snapshot: usize,
}

impl State {
    /// Replays the log from its last snapshot.
    pub async fn load(stream: &Stream) -> Result<State, Error> {
        let subject = stream.metadata_subject();
        let damaged = |problem| {
            Error::Damaged(format!(
                "the metadata on {subject} is damaged: {problem}. Restore the stream from a backup"
            ))
        };
        let first = find_log_start(stream, &subject).await?;
        let mut scan = Scan::to_end(stream, &subject, first, Content::Whole).await?;
        let (mut state, mut problem) = (State::default(), None);
        while let Some(record) = scan.next_record().await? {
            match state.replay(record) {
                // A snapshot does not need the commits before it.
                Ok(true) => problem = None,
                Ok(false) => {}
                Err(found) => problem = problem.or(Some(found)),
            }
        }
        scan.check_complete()?;
        problem.map_or(Ok(state), |problem| Err(damaged(problem)))
    }

    /// Returns whether the record was a snapshot.
    fn replay(&mut self, record: Record) -> Result<bool, String> {
        let commit = Commit::parse(&record.label, record.body)?;
        if !commit.is_snapshot && commit.number != self.last_commit + 1 {
            let (number, last) = (commit.number, self.last_commit);
            return Err(format!("commit {number} follows commit {last}"));
        }
        let changes: Vec<Change> = postcard::from_bytes(&commit.body)
            .map_err(|error| format!("commit {}: {error}", commit.number))?;
        if commit.is_snapshot {
            self.tree = Tree::default();
        }
        for change in changes {
            change.apply(&mut self.tree);
        }
        self.on_stored(&commit, record.span);
        Ok(commit.is_snapshot)
    }

    pub fn tree_mut(&mut self) -> &mut Tree {
        &mut self.tree
    }

    /// The sequence number of the first message that is needed.
    pub fn log_start(&self) -> u64 {
        self.snapshot_at.unwrap_or(1)
    }

    pub fn needs_snapshot(&self) -> bool {
        self.bytes_since_snapshot > self.snapshot_bytes.max(LOG_BYTES_MIN)
    }

    /// The commit that stores the present state of these keys.
    pub fn changes(&self, paths: &BTreeSet<String>) -> Commit {
        let keys = paths.iter().map(|path| match self.tree.get(path) {
            Ok(Some((value, stat))) if !stat.ephemeral => Change::put(path, value, stat),
            _ => Change::Delete(path.clone()),
        });
        let parents: BTreeSet<&str> = paths.iter().map(|it| path::parent(it)).collect();
        let numbers = parents.into_iter().filter_map(|parent| {
            let next = *self.tree.next_numbers().get(parent)?;
            Some(Change::NextNumber(parent.to_owned(), next))
        });
        self.commit(false, keys.chain(numbers))
    }

    pub fn snapshot(&self) -> Commit {
        let keys = self.tree.iter().filter(|(_, _, stat)| !stat.ephemeral);
        let keys = keys.map(|(path, value, stat)| Change::put(path, value.clone(), stat));
        let numbers = self.tree.next_numbers().iter();
        let numbers = numbers.map(|(parent, next)| Change::NextNumber(parent.clone(), *next));
        self.commit(true, keys.chain(numbers))
    }

    fn commit(&self, is_snapshot: bool, changes: impl Iterator<Item = Change>) -> Commit {
        let body = postcard::to_vec(&changes.collect::<Vec<_>>());
        Commit {
            number: self.last_commit + 1,
            is_snapshot,
            log_start: self.log_start(),
            body: body
                .expect("strings, bytes and numbers can be encoded")
                .into(),
        }
    }

    pub fn on_stored(&mut self, commit: &Commit, span: Span) {
        self.last_commit = commit.number;
        self.bytes_since_snapshot += commit.body.len() + MESSAGE_BYTES;
        if commit.is_snapshot {
            self.snapshot_at = Some(span.first);
            (self.snapshot_bytes, self.bytes_since_snapshot) = (commit.body.len(), 0);
        }
    }
}

/// Where the last message says that the log starts. Any earlier message would also do.
async fn find_log_start(stream: &Stream, subject: &Subject) -> Result<u64, Error> {
    let Some(last) = crate::scan::last_sequence(stream, subject).await? else {
        return Ok(1);
    };
    let span = Span { first: last, last };
    let mut scan = Scan::span(stream, subject, span, 1, Content::Headers).await?;
    let headers = scan.next_message().await?.and_then(|(_, it)| it.headers);
    let header = Header::of(headers.as_ref())?;
    let commit = header.and_then(|header| Commit::parse(&header.label, Bytes::new()).ok());
    Ok(commit.map_or(1, |commit| commit.log_start))
}

#[cfg(test)]
mod tests;
