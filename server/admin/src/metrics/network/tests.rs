use std::fs;

#[test]
fn only_physical_interfaces_with_a_known_speed_count() {
    let directory = tempfile::tempdir().unwrap();
    for (name, is_physical, speed) in [("a", true, 1000), ("b", true, -1), ("c", false, 10)] {
        let path = directory.path().join(name);
        fs::create_dir_all(path.join(if is_physical { "device" } else { "" })).unwrap();
        fs::write(path.join("speed"), format!("{speed}\n")).unwrap();
    }
    assert_eq!(super::speed(directory.path()), 125e6);
}
