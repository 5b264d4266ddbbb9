//! Samples what processes hold, and tells whether it has levelled off.

use crate::bench::monitor::process_value;
use anyhow::{Result, ensure};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Something that a process holds.
enum Resource {
    /// Leaves out mapped files, which the kernel can drop.
    AnonymousMemory {
        pid: u32,
    },
    OpenFiles {
        pid: u32,
    },
    Disk {
        directory: PathBuf,
    },
}

impl Resource {
    fn unit(&self) -> &'static str {
        match self {
            Resource::AnonymousMemory { .. } => "KiB of anonymous memory",
            Resource::OpenFiles { .. } => "open files",
            Resource::Disk { .. } => "KiB on disk",
        }
    }

    /// The rise that fragmentation or a sample at a bad moment can explain.
    fn tolerance(&self) -> u64 {
        match self {
            Resource::AnonymousMemory { .. } => 1024,
            Resource::OpenFiles { .. } => 8,
            // Two segments.
            Resource::Disk { .. } => 8192,
        }
    }

    fn measure(&self) -> Result<u64> {
        match self {
            Resource::AnonymousMemory { pid } => process_value(*pid, "status", "RssAnon:"),
            Resource::OpenFiles { pid } => {
                Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64)
            }
            Resource::Disk { directory } => Ok(size_of_files(directory)? / 1024),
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

    pub fn watch(&mut self, process: &str, pid: u32, data: Option<PathBuf>) {
        let mut resources = vec![
            Resource::AnonymousMemory { pid },
            Resource::OpenFiles { pid },
        ];
        resources.extend(data.map(|directory| Resource::Disk { directory }));
        for resource in resources {
            self.series.push(Series {
                process: process.to_owned(),
                resource,
                samples: Vec::new(),
            });
        }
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
