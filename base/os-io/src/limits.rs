//! Process resource limits.

use rustix::process::{Resource, getrlimit, setrlimit};
use std::io;

/// The open file limit, or `None` if unlimited. Asks the C library, so that the simulator can answer.
#[must_use]
pub fn open_files() -> Option<u64> {
    let mut limit = libc::rlimit {
        rlim_cur: libc::RLIM_INFINITY,
        rlim_max: libc::RLIM_INFINITY,
    };
    // SAFETY: the call only writes `limit`.
    #[allow(unsafe_code)]
    let _ = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
    #[allow(clippy::useless_conversion, reason = "it has 32 bits on some systems")]
    (limit.rlim_cur != libc::RLIM_INFINITY).then(|| limit.rlim_cur.into())
}

/// Raises the open file limit to the hard limit. Each connection uses a descriptor, so clients can
/// easily exhaust the common default of 1024.
///
/// # Errors
/// `setrlimit` failed; the limit is unchanged.
pub fn raise_open_files() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    // macOS reports no hard limit, but rejects a soft limit above `OPEN_MAX` in some versions.
    const OPEN_MAX: u64 = 10_240;
    limit.current = limit
        .maximum
        .or(limit.current.map(|current| current.max(OPEN_MAX)));
    Ok(setrlimit(Resource::Nofile, limit)?)
}
