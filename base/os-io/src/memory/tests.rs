use super::limit_under;
use std::fs;
use std::path::Path;

const GIB: u64 = 1024 * 1024 * 1024;

fn put(root: &Path, file: &str, text: &str) {
    let full_path = root.join(file);
    fs::create_dir_all(full_path.parent().unwrap()).unwrap();
    fs::write(full_path, text).unwrap();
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
fn limit_defaults_to_physical_memory() {
    assert_eq!(limit_under(machine().path()), Some(4 * GIB));
    assert_eq!(limit_under(tempfile::tempdir().unwrap().path()), None);
}

#[test]
fn cgroup_v2_uses_the_lowest_ancestor_limit() {
    let root = machine();
    let root = root.path();
    put(root, "proc/self/cgroup", "0::/system/hulse\n");
    put(root, "sys/fs/cgroup/system/hulse/memory.max", "max\n");
    assert_eq!(limit_under(root), Some(4 * GIB));
    put(root, "sys/fs/cgroup/system/memory.max", "1073741824\n");
    assert_eq!(limit_under(root), Some(GIB));
    put(root, "sys/fs/cgroup/system/hulse/memory.max", "536870912\n");
    assert_eq!(limit_under(root), Some(GIB / 2));
}

#[test]
fn cgroup_v1_mounted_as_root() {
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
    assert_eq!(limit_under(root), Some(GIB));
    put(
        root,
        "sys/fs/cgroup/memory/memory.limit_in_bytes",
        "9223372036854771712\n",
    );
    assert_eq!(
        limit_under(root),
        Some(4 * GIB),
        "this value means unlimited"
    );
}
