//! What the system grants this process.

use rustix::process::{Resource, getrlimit, setrlimit};
use std::io;

/// How many files may be open; `None`: as many as one likes.
#[must_use]
pub fn open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises the number of files that may be open to the most there is: every connection is one, and shells begin with few
/// (1024), more than which a crowd of strangers can take alone.
///
/// # Errors
/// The system refuses; the old number stays.
pub fn raise_open_files() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(setrlimit(Resource::Nofile, limit)?)
}
