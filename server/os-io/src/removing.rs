//! Removing large files without waiting for it.
//!
//! To remove a name takes a moment. Whoever closes the file last gives back its blocks and what the cache has of it, which takes
//! some 30 ms for a segment of the log: in the journal's thread all receipts would wait for that. So the last to close
//! it is a thread of its own.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// From so many bytes on it is worth it.
const LARGE: u64 = 1024 * 1024;

/// Files that wait to be closed. Whoever removes one more closes it himself: nobody is to remove faster than that goes for long.
const WAITING_MAX: usize = 64;

/// Removes a file. Its space comes back soon after.
pub(crate) fn remove(place: &Path) -> io::Result<()> {
    let is_large = |file: &File| file.metadata().is_ok_and(|it| it.len() >= LARGE);
    let file = File::open(place).ok().filter(is_large);
    fs::remove_file(place)?;
    if let Some(file) = file {
        close_elsewhere(file);
    }
    Ok(())
}

fn close_elsewhere(file: File) {
    static DOOR: OnceLock<Option<SyncSender<File>>> = OnceLock::new();
    let door = DOOR.get_or_init(|| {
        let (door, files) = sync_channel(WAITING_MAX);
        let thread = thread::Builder::new().name("hulse-remover".to_owned());
        let work = move || files.into_iter().for_each(drop::<File>);
        thread.spawn(work).is_ok().then_some(door)
    });
    if let Some(door) = door {
        // One that is given back is closed here.
        let _ = door.try_send(file);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs;
    use std::time::{Duration, Instant};

    /// A thread takes its name when it begins to run.
    fn remover_is_there() -> bool {
        let threads = fs::read_dir("/proc/self/task").unwrap();
        let names =
            threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
        names.into_iter().any(|name| name.trim() == "hulse-remover")
    }

    #[test]
    fn a_large_file_is_closed_last_by_somebody_else() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().join("large");
        fs::write(&place, vec![1; 2 * 1024 * 1024]).unwrap();
        super::remove(&place).unwrap();
        assert!(!place.exists());
        let until = Instant::now() + Duration::from_secs(30);
        while !remover_is_there() {
            assert!(Instant::now() < until, "nobody was given the file");
            std::thread::yield_now();
        }
    }
}
