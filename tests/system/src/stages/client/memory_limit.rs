//! Runs a process under a memory limit: a child of xtask's own cgroup where one can be created, else
//! `RLIMIT_DATA`. No existing cgroup is changed.

use crate::support::programs::CommandLine;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

const SIGABRT: i32 = 6;
const SIGKILL: i32 = 9;

/// The file names of a cgroup version.
struct Version {
    name: &'static str,
    controller: &'static str,
    mount: &'static str,
    limit: &'static str,
    /// Writing 0 to it prevents swapping.
    swap: &'static str,
    usage: &'static str,
    peak: &'static str,
    /// Has an `oom_kill` line.
    events: &'static str,
}

const VERSIONS: &[Version] = &[
    Version {
        name: "a child cgroup (v1)",
        controller: ":memory:",
        mount: "/sys/fs/cgroup/memory",
        limit: "memory.limit_in_bytes",
        swap: "memory.swappiness",
        usage: "memory.usage_in_bytes",
        peak: "memory.max_usage_in_bytes",
        events: "memory.oom_control",
    },
    Version {
        name: "a child cgroup (v2)",
        controller: "0::",
        mount: "/sys/fs/cgroup",
        limit: "memory.max",
        swap: "memory.swap.max",
        usage: "memory.current",
        peak: "memory.peak",
        events: "memory.events",
    },
];

/// A limit for one process, which must have ended before this is dropped.
pub struct MemoryLimit {
    bytes: u64,
    cgroup: Option<Cgroup>,
}

struct Cgroup {
    version: &'static Version,
    directory: PathBuf,
}

impl Cgroup {
    fn create(version: &'static Version, bytes: u64) -> Option<Cgroup> {
        let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
        let mut lines = memberships.lines();
        let (_, own) = lines.find_map(|line| line.split_once(version.controller))?;
        let parent = PathBuf::from(format!("{}{own}", version.mount));
        let directory = parent.join(format!("hulse-boot-storm-{}", std::process::id()));
        (parent.join("cgroup.procs").exists() && fs::create_dir(&directory).is_ok())
            .then_some(())?;
        let cgroup = Cgroup { version, directory };
        // In v2 the file exists only if the parent has delegated the memory controller.
        fs::write(cgroup.directory.join(version.limit), bytes.to_string()).ok()?;
        fs::write(cgroup.directory.join(version.swap), "0").ok();
        Some(cgroup)
    }

    fn read(&self, file: &str, prefix: &str) -> Option<u64> {
        number_after(&self.directory.join(file), prefix)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.directory) {
            eprintln!("{} was not removed: {error}", self.directory.display());
        }
    }
}

impl MemoryLimit {
    pub fn new(bytes: u64, may_use_cgroup: bool) -> MemoryLimit {
        let mut versions = VERSIONS.iter().filter(|_| may_use_cgroup);
        let cgroup = versions.find_map(|version| Cgroup::create(version, bytes));
        MemoryLimit { bytes, cgroup }
    }

    /// How the limit is enforced.
    pub fn mechanism(&self) -> &'static str {
        let cgroup = self.cgroup.as_ref();
        cgroup.map_or("RLIMIT_DATA", |cgroup| cgroup.version.name)
    }

    /// A command line that runs `program` under the limit, with the same process id.
    pub fn apply(&self, program: &CommandLine) -> CommandLine {
        let (script, argument) = match &self.cgroup {
            Some(cgroup) => (
                r#"echo $$ > "$0/cgroup.procs" && exec "$@""#,
                cgroup.directory.clone().into(),
            ),
            None => (
                r#"ulimit -c 0 && ulimit -d "$0" && exec "$@""#,
                (self.bytes / 1024).to_string().into(),
            ),
        };
        let shell = ["sh".into(), "-c".into(), script.into(), argument];
        CommandLine([&shell[..], &program.0].concat())
    }

    /// The bytes that count against the limit now.
    pub fn usage(&self, pid: u32) -> Option<u64> {
        match &self.cgroup {
            Some(cgroup) => cgroup.read(cgroup.version.usage, ""),
            None => Some(1024 * number_after(format!("/proc/{pid}/status").as_ref(), "VmData:")?),
        }
    }

    /// The highest usage, if the kernel records it.
    pub fn peak(&self) -> Option<u64> {
        let cgroup = self.cgroup.as_ref()?;
        cgroup.read(cgroup.version.peak, "")
    }

    /// Whether the limit ended the process. Under `RLIMIT_DATA`, a Rust program aborts when an
    /// allocation fails.
    pub fn has_ended(&self, status: ExitStatus) -> bool {
        match &self.cgroup {
            Some(cgroup) => {
                status.signal() == Some(SIGKILL)
                    && cgroup.read(cgroup.version.events, "oom_kill ") > Some(0)
            }
            None => status.signal() == Some(SIGABRT),
        }
    }
}

fn number_after(file: &Path, prefix: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(prefix))?;
    rest.split_whitespace().next()?.parse().ok()
}
