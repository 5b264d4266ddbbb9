//! The file of `--state`: a line that names the build, and then a line of JSON for each run.

use crate::outcome::Outcome;
use crate::plan::Plan;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub struct State(File);

impl State {
    /// Opens or creates the file, and returns its runs.
    pub fn open(path: &Path) -> io::Result<(State, Vec<(Plan, Outcome)>)> {
        let program = std::fs::metadata("/proc/self/exe")?;
        let header = format!(
            "hulse-simulator, built at {}.{}\n",
            program.mtime(),
            program.mtime_nsec()
        );
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .read(true)
            .open(path)?;
        let text = io::read_to_string(&file)?;
        if text.is_empty() {
            file.write_all(header.as_bytes())?;
        } else if !text.starts_with(&header) {
            return Err(io::Error::other(
                "this build of the simulator has not written it; name another file",
            ));
        } else if !text.ends_with('\n') {
            // The search was killed in the middle of a line.
            file.write_all(b"\n")?;
        }
        let runs = text
            .lines()
            .filter_map(|line| serde_json::from_str(line).ok());
        Ok((State(file), runs.collect()))
    }

    pub fn add(&mut self, plan: &Plan, outcome: &Outcome) -> io::Result<()> {
        (self.0).write_all(format!("{}\n", serde_json::json!([plan, outcome])).as_bytes())
    }
}
