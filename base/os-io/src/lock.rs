//! The lock that limits a data directory to one process.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

/// An exclusive lock on a directory, released on drop or when the process exits.
#[derive(Debug)]
pub struct DirectoryLock {
    file: File,
}

impl DirectoryLock {
    /// Locks the file `LOCK` in the directory and writes this process's id into it.
    ///
    /// # Errors
    /// Another process holds it ([`io::ErrorKind::ResourceBusy`]; the message names directory and process),
    /// or the file cannot be made.
    pub fn acquire(directory: &Path) -> io::Result<DirectoryLock> {
        let full_path = directory.join("LOCK");
        let opened = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&full_path);
        let failed = |error: io::Error| {
            io::Error::new(
                error.kind(),
                format!("cannot lock {}: {error}", full_path.display()),
            )
        };
        let mut file = opened.map_err(failed)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(in_use_error(directory, &mut file)),
            Err(error) => return Err(failed(error.into())),
        }
        // The pid is only informational, and a full disk must not prevent startup.
        let _ = write_pid(&mut file);
        Ok(DirectoryLock { file })
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock between its fork and its exec.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

fn write_pid(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

fn in_use_error(directory: &Path, file: &mut File) -> io::Error {
    let mut holder = String::new();
    // The message is still useful without the pid.
    let read = file.take(32).read_to_string(&mut holder);
    let holder = match holder.trim() {
        "" => "another process".to_owned(),
        _ if read.is_err() => "another process".to_owned(),
        id => format!("process {id}"),
    };
    let text = format!(
        "the data directory {} is in use by {holder}; stop that one first, or choose another directory",
        directory.display()
    );
    io::Error::new(io::ErrorKind::ResourceBusy, text)
}

#[cfg(test)]
mod tests;
