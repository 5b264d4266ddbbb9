use super::limit_below;
use std::fs;
use std::path::Path;

const GIB: u64 = 1024 * 1024 * 1024;

fn put(root: &Path, file: &str, text: &str) {
    let place = root.join(file);
    fs::create_dir_all(place.parent().unwrap()).unwrap();
    fs::write(place, text).unwrap();
}

fn machine() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    put(
        root.path(),
        "proc/meminfo",
        "MemTotal:        4194304 kB\nMemFree: 1 kB\n",
    );
    root
}

#[test]
fn without_groups_it_is_the_machines() {
    assert_eq!(limit_below(machine().path()), Some(4 * GIB));
    assert_eq!(limit_below(tempfile::tempdir().unwrap().path()), None);
}

#[test]
fn the_lowest_limit_above_a_group_of_version_2_counts() {
    let root = machine();
    let root = root.path();
    put(root, "proc/self/cgroup", "0::/system/hulse\n");
    put(root, "sys/fs/cgroup/system/hulse/memory.max", "max\n");
    assert_eq!(limit_below(root), Some(4 * GIB));
    put(root, "sys/fs/cgroup/system/memory.max", "1073741824\n");
    assert_eq!(limit_below(root), Some(GIB));
    put(root, "sys/fs/cgroup/system/hulse/memory.max", "536870912\n");
    assert_eq!(limit_below(root), Some(GIB / 2));
}

#[test]
fn version_1_and_a_container_that_sees_its_group_as_the_root() {
    let root = machine();
    let root = root.path();
    put(
        root,
        "proc/self/cgroup",
        "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n",
    );
    put(
        root,
        "sys/fs/cgroup/memory/memory.limit_in_bytes",
        "1073741824\n",
    );
    assert_eq!(limit_below(root), Some(GIB));
    put(
        root,
        "sys/fs/cgroup/memory/memory.limit_in_bytes",
        "9223372036854771712\n",
    );
    assert_eq!(limit_below(root), Some(4 * GIB), "that is no limit");
}
