//! Deletes large files without blocking the caller.
//!
//! Unlinking is fast, but the last close frees the file's blocks and cached pages, which takes
//! about 30 ms for a log segment. That would delay all receipts on the journal thread, so a
//! background thread does the last close.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// Minimum file size for a background close.
const LARGE_FILE_BYTES: u64 = 1024 * 1024;

/// Maximum files waiting to be closed. Beyond it the caller closes the file itself, which provides
/// backpressure.
const QUEUED_MAX: usize = 64;

/// Removes a file. Its space is freed shortly afterwards.
pub(crate) fn remove(full_path: &Path) -> io::Result<()> {
    let is_large = |file: &File| file.metadata().is_ok_and(|it| it.len() >= LARGE_FILE_BYTES);
    let file = File::open(full_path).ok().filter(is_large);
    fs::remove_file(full_path)?;
    if let Some(file) = file {
        close_in_background(file);
    }
    Ok(())
}

fn close_in_background(file: File) {
    static SENDER: OnceLock<Option<SyncSender<File>>> = OnceLock::new();
    let sender = SENDER.get_or_init(|| {
        let (sender, files) = sync_channel(QUEUED_MAX);
        let thread = thread::Builder::new().name("hulse-remover".to_owned());
        let work = move || files.into_iter().for_each(drop::<File>);
        thread.spawn(work).is_ok().then_some(sender)
    });
    if let Some(sender) = sender {
        // If the queue is full, the file is closed here.
        let _ = sender.try_send(file);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
