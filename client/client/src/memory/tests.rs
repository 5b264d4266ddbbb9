use super::*;
use tempfile::TempDir;

const V1_UNLIMITED: &str = "9223372036854771712\n";

/// A machine with 8 MiB and no limits, plus the given files.
fn machine(files: &[(&str, &str)]) -> TempDir {
    let root = TempDir::new().unwrap();
    let defaults = [
        ("proc/meminfo", "MemTotal:  8192 kB\nMemFree:  1 kB\n"),
        (
            "proc/self/status",
            "VmSize:\t 300 kB\nVmRSS:\t 150 kB\nRssAnon:\t 100 kB\nVmData:\t 200 kB\n",
        ),
        (
            "proc/self/limits",
            "Max data size   unlimited   unlimited   bytes\n",
        ),
    ];
    for (path, text) in defaults.iter().chain(files) {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    root
}

fn used_and_limit(files: &[(&str, &str)]) -> (u64, u64) {
    let usage = smallest_limit(machine(files).path()).unwrap();
    (usage.used, usage.limit)
}

#[test]
fn without_a_limit_the_machine_is_the_limit() {
    let unlimited = [
        ("proc/self/cgroup", "4:memory:/\n0::/\n"),
        ("sys/fs/cgroup/memory.max", "max\n"),
        ("sys/fs/cgroup/memory/memory.limit_in_bytes", V1_UNLIMITED),
    ];
    assert_eq!(used_and_limit(&unlimited), (100 << 10, 8 << 20));
}

#[test]
fn cgroup_v2_takes_the_ancestor_with_the_smallest_limit_and_omits_what_is_reclaimable() {
    let files = [
        ("proc/self/cgroup", "0::/pod/container\n"),
        ("sys/fs/cgroup/pod/container/memory.max", "9000\n"),
        ("sys/fs/cgroup/pod/container/memory.current", "1\n"),
        ("sys/fs/cgroup/pod/memory.max", "9500\n"),
        ("sys/fs/cgroup/pod/memory.high", "8000\n"),
        ("sys/fs/cgroup/pod/memory.current", "5000\n"),
        (
            "sys/fs/cgroup/pod/memory.stat",
            "file 2500\nshmem 800\nactive_file 700\ninactive_file 1000\nslab_reclaimable 300\n",
        ),
    ];
    assert_eq!(used_and_limit(&files), (3000, 8000));
}

#[test]
fn cgroup_v1_is_found_when_the_container_sees_the_hosts_path() {
    let files = [
        ("proc/self/cgroup", "5:cpu:/a\n4:memory:/docker/1f\n0::/\n"),
        ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9000\n"),
        ("sys/fs/cgroup/memory/memory.usage_in_bytes", "5000\n"),
        (
            "sys/fs/cgroup/memory/memory.stat",
            "inactive_file 1\nhierarchical_memory_limit 8000\ntotal_cache 2500\ntotal_rss 2200\n\
             total_rss_huge 9\ntotal_inactive_file 1000\ntotal_active_file 700\n",
        ),
    ];
    assert_eq!(used_and_limit(&files), (3000, 8000));
}

#[test]
fn a_resource_limit_is_compared_with_the_figure_that_it_limits() {
    let limits = |text| used_and_limit(&[("proc/self/limits", text)]);
    let data = "Max data size  900000  unlimited  bytes\n";
    assert_eq!(limits(data), (200 << 10, 900_000));
    let both = "Max data size  900000  unlimited  bytes\nMax address space  800000  850000  bytes";
    assert_eq!(limits(both), (300 << 10, 800_000));
}

#[test]
fn a_given_cgroup_must_have_a_limit() {
    let root = machine(&[
        ("a/memory.max", "900\n"),
        ("a/memory.current", "500\n"),
        ("a/memory.stat", ""),
    ]);
    let usage = Memory::cgroup(root.path().join("a")).sample().unwrap();
    assert_eq!((usage.used, usage.limit), (500, 900));
    let error = Memory::cgroup(root.path()).sample().unwrap_err();
    assert!(error.to_string().contains("not a cgroup with a memory"));
    assert!(Memory::limit(0).sample().is_err());
}

#[test]
#[cfg(target_os = "linux")]
fn the_running_process_can_be_measured() {
    for memory in [Memory::auto(), Memory::limit(1 << 40)] {
        let usage = memory.sample().unwrap();
        assert!(0 < usage.used && usage.used < usage.limit, "{usage:?}");
    }
}
