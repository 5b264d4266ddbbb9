use super::FileBudget;

#[test]
fn file_descriptors_are_reserved_for_storage() {
    let files = FileBudget::new(Some(20_000));
    assert!(files.allows_connection(19_487) && !files.allows_connection(19_488));
    let few = FileBudget::new(Some(256));
    assert!(few.allows_connection(191) && !few.allows_connection(192));
    assert!(FileBudget::new(None).allows_connection(i32::MAX));
    assert_eq!((files.for_segments(), few.for_segments()), (128, 16));
}
