//! Samples what processes hold, and tells whether it has levelled off.

use crate::bench::monitor::process_value;
use crate::support::admin::call_url;
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Something that a process holds.
pub enum Resource {
    /// Of a process id. It leaves out mapped files, which the kernel can drop.
    AnonymousMemory(u32),
    OpenFiles(u32),
    Disk(PathBuf),
    /// Of the server at an address.
    EtcdKeys(String),
}

impl Resource {
    fn unit(&self) -> &'static str {
        match self {
            Resource::AnonymousMemory(_) => "KiB of anonymous memory",
            Resource::OpenFiles(_) => "open files",
            Resource::Disk(_) => "KiB on disk",
            Resource::EtcdKeys(_) => "keys",
        }
    }

    /// The rise that fragmentation or a sample at a bad moment can explain.
    fn tolerance(&self) -> u64 {
        match self {
            Resource::AnonymousMemory(_) => 1024,
            Resource::OpenFiles(_) => 8,
            // Two segments.
            Resource::Disk(_) => 8192,
            // Each round's non-persistent topic has two for a minute.
            Resource::EtcdKeys(_) => 120,
        }
    }

    fn measure(&self) -> Result<u64> {
        match self {
            Resource::AnonymousMemory(pid) => process_value(*pid, "status", "RssAnon:"),
            Resource::OpenFiles(pid) => {
                Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64)
            }
            Resource::Disk(directory) => Ok(size_of_files(directory)? / 1024),
            Resource::EtcdKeys(address) => {
                // In Base64, the range from and to a zero byte, which means all keys.
                let all = r#"{"key": "AA==", "range_end": "AA==", "count_only": true}"#;
                let response = call_url(format!("http://{address}/v3/kv/range"), "POST", all)?;
                Ok(response["count"].as_str().context("no count")?.parse()?)
            }
        }
    }
}

/// `du` would fail when the server deletes a file meanwhile.
fn size_of_files(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes += size_of_files(&entry.path())?,
            Ok(metadata) => bytes += metadata.len(),
            Err(_) => {}
        }
    }
    Ok(bytes)
}

struct Series {
    process: String,
    resource: Resource,
    samples: Vec<u64>,
}

impl Series {
    /// The lowest sample of each quarter of the run. Caches and uncollected garbage only add to it.
    fn floors(&self) -> Vec<u64> {
        let quarters = self.samples.chunks(self.samples.len().div_ceil(4));
        let lowest = quarters.filter_map(|quarter| quarter.iter().min());
        lowest.copied().collect()
    }
}

/// The samples of a run. Each is also written to a file at once.
pub struct Growth {
    series: Vec<Series>,
    file: File,
}

impl Growth {
    pub fn new(file: &Path) -> Result<Growth> {
        Ok(Growth {
            series: Vec::new(),
            file: File::create(file)?,
        })
    }

    pub fn watch(&mut self, process: &str, resource: Resource) {
        self.series.push(Series {
            process: process.to_owned(),
            resource,
            samples: Vec::new(),
        });
    }

    pub fn watch_process(&mut self, process: &str, pid: u32) {
        self.watch(process, Resource::AnonymousMemory(pid));
        self.watch(process, Resource::OpenFiles(pid));
    }

    pub fn sample(&mut self, round: u32) -> Result<()> {
        for series in &mut self.series {
            let (value, unit) = (series.resource.measure()?, series.resource.unit());
            series.samples.push(value);
            writeln!(self.file, "{round}\t{}\t{value}\t{unit}", series.process)?;
        }
        Ok(())
    }

    /// Fails if something was still rising in the second half of the run.
    pub fn judge(&self) -> Result<()> {
        let mut rising = Vec::new();
        for series in &self.series {
            let (floors, unit) = (series.floors(), series.resource.unit());
            let line = format!("{}: {floors:?} {unit}", series.process);
            println!("{line}");
            if let [.., third, fourth] = floors[..]
                && fourth > third + series.resource.tolerance()
            {
                rising.push(line);
            }
        }
        ensure!(rising.is_empty(), "still rising: {}", rising.join("; "));
        Ok(())
    }
}
