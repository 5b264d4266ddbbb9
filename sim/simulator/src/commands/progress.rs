//! A state file that lets a long run be resumed.

use crate::counts::Counts;
use std::path::Path;

/// The position and event counts of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The next seed.
    pub next: u64,
    /// Counts over all completed seeds.
    pub totals: Counts,
}

impl Progress {
    /// Loads the state file, if it exists.
    pub fn load(path: &Path) -> Result<Option<Progress>, String> {
        match std::fs::read_to_string(path) {
            Ok(text) => Progress::parse(&text).map(Some),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    /// Replaces the state file atomically.
    pub fn save(&self, path: &Path) -> Result<(), String> {
        let new = path.with_extension("new");
        std::fs::write(&new, self.to_string())
            .and_then(|()| std::fs::rename(&new, path))
            .map_err(|error| format!("{}: {error}", path.display()))
    }

    fn parse(text: &str) -> Result<Progress, String> {
        let mut progress = Progress::default();
        for line in text.lines() {
            let number = |text: &str| {
                text.parse()
                    .map_err(|_| format!("invalid number in state file: {line}"))
            };
            match line.split_once(' ') {
                Some(("next", seed)) => progress.next = number(seed)?,
                Some((count, name)) => progress.totals.add_many(name, number(count)?),
                None => return Err(format!("invalid line in state file: {line}")),
            }
        }
        Ok(progress)
    }
}

impl std::fmt::Display for Progress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "next {}", self.next)?;
        self.totals
            .iter()
            .try_for_each(|(name, count)| writeln!(f, "{count} {name}"))
    }
}

#[cfg(test)]
mod tests;
