use std::fs;
use std::time::{Duration, Instant};

/// A thread's name only appears once it has started running.
fn remover_is_running() -> bool {
    let threads = fs::read_dir("/proc/self/task").unwrap();
    let names =
        threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    names.into_iter().any(|name| name.trim() == "hulse-remover")
}

#[test]
fn large_file_is_closed_in_the_background() {
    let folder = tempfile::tempdir().unwrap();
    let full_path = folder.path().join("large");
    fs::write(&full_path, vec![1; 2 * 1024 * 1024]).unwrap();
    super::remove(&full_path).unwrap();
    assert!(!full_path.exists());
    let until = Instant::now() + Duration::from_secs(30);
    while !remover_is_running() {
        assert!(Instant::now() < until, "the remover thread did not start");
        std::thread::yield_now();
    }
}
