//! Starts the program again in the same process. All threads end wherever they are, as in a crash, and
//! all file descriptors close except those that are handed over.

use rustix::io::{FdFlags, fcntl_setfd};
use std::io;
use std::os::fd::{BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Has the process id, a space and the state.
const VARIABLE: &str = "HULSE_RESTART_STATE";

/// Returns only if it fails. The caller keeps `descriptors` open, and `state` says what they are.
pub fn restart(descriptors: &[RawFd], state: &str) -> io::Error {
    let restart = || {
        for descriptor in descriptors {
            // SAFETY: the caller keeps it open, and the call only changes a flag.
            #[allow(unsafe_code)]
            fcntl_setfd(
                unsafe { BorrowedFd::borrow_raw(*descriptor) },
                FdFlags::empty(),
            )?;
        }
        let program = Some(std::env::current_exe()?).filter(|it| it.exists());
        // A build may have replaced the file.
        let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
        let mut arguments = std::env::args_os();
        command
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments);
        Err(command
            .env(VARIABLE, format!("{} {state}", std::process::id()))
            .exec())
    };
    let Err::<std::convert::Infallible, _>(error) = restart();
    error
}

/// The state that this process has passed to [`restart`], if it has.
#[must_use]
pub fn inherited_state() -> Option<String> {
    let text = std::env::var(VARIABLE).ok()?;
    let (process, state) = text.split_once(' ')?;
    (process.parse() == Ok(std::process::id())).then(|| state.to_owned())
}

/// Takes a descriptor that [`inherited_state`] names. Call it once for each.
///
/// # Errors
/// It is not open, or was taken before.
pub fn inherit(descriptor: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: the call only reads a flag.
    #[allow(unsafe_code)]
    if descriptor < 3 || unsafe { libc::fcntl(descriptor, libc::F_GETFD) } != 0 {
        return Err(io::Error::other(format!(
            "descriptor {descriptor} was not handed over"
        )));
    }
    // SAFETY: it is open, and every descriptor that has an owner in this program closes on exec.
    #[allow(unsafe_code)]
    let owned = unsafe { OwnedFd::from_raw_fd(descriptor) };
    fcntl_setfd(&owned, FdFlags::CLOEXEC)?;
    Ok(owned)
}
