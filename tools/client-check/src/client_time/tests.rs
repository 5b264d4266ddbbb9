use super::*;

/// A shell that waits for a child with this state and user time.
fn sample(state: char, user_ticks: u64) -> Sample {
    let proc = tempfile::tempdir().unwrap();
    for (pid, state, ticks, children) in [(1, 'S', 7, "2 "), (2, state, user_ticks, "")] {
        let thread = proc.path().join(format!("{pid}/task/{pid}"));
        std::fs::create_dir_all(&thread).unwrap();
        let stat = format!("{pid} (a) R b) {state} 0 1 1 0 -1 4194304 99 0 0 0 {ticks} 5 0 0 20");
        std::fs::write(thread.join("stat"), stat).unwrap();
        std::fs::write(thread.join("children"), children).unwrap();
    }
    Sample::take(proc.path(), 1)
}

#[test]
fn only_idle_time_and_cpu_time_count() {
    let counted = |now: Sample| now.time_since(sample('S', 100), 2 * CPU_TICK);
    assert_eq!(counted(sample('S', 100)), 2 * CPU_TICK);
    assert_eq!(counted(sample('R', 100)), Duration::ZERO);
    assert_eq!(counted(sample('D', 100)), Duration::ZERO);
    assert_eq!(counted(sample('R', 101)), CPU_TICK);
    assert_eq!(counted(sample('R', 200)), 2 * CPU_TICK);
}
