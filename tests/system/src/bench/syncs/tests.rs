use super::*;

#[test]
fn each_successful_call_counts_once() {
    let trace = "[pid 1] fdatasync(3 <unfinished ...>
        [pid 2] fsync(4) = 0
        [pid 1] <... fdatasync resumed>) = 0
        [pid 2] fsync(4) = -1 EIO (Input/output error)
        [pid 2] +++ exited with 0 +++";
    assert_eq!(count_syncs(trace), 2);
}

#[test]
fn every_copy_must_sync() {
    assert!(are_enough(&[SENDS]));
    assert!(are_enough(&[SENDS, SENDS - 1, SENDS - 1]));
    assert!(!are_enough(&[SENDS - 1]));
    assert!(!are_enough(&[SENDS, SENDS, 3]));
    assert!(!are_enough(&[]));
}
