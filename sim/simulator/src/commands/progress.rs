//! How far a long run has come, in a small file, so that it can go on another day.

use crate::counts::Counts;
use std::path::Path;

/// Seeds that were lived, and what they met.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The next seed.
    pub next: u64,
    /// Of all seeds so far.
    pub totals: Counts,
}

impl Progress {
    /// From the file, if there is one.
    pub fn load(path: &Path) -> Result<Option<Progress>, String> {
        match std::fs::read_to_string(path) {
            Ok(text) => Progress::parse(&text).map(Some),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    /// Into the file; a run that is killed meanwhile leaves the old one.
    pub fn save(&self, path: &Path) -> Result<(), String> {
        let new = path.with_extension("new");
        std::fs::write(&new, self.to_string())
            .and_then(|()| std::fs::rename(&new, path))
            .map_err(|error| format!("{}: {error}", path.display()))
    }

    fn parse(text: &str) -> Result<Progress, String> {
        let mut progress = Progress::default();
        for line in text.lines() {
            let number = |text: &str| text.parse().map_err(|_| format!("no number: {line}"));
            match line.split_once(' ') {
                Some(("next", seed)) => progress.next = number(seed)?,
                Some((count, name)) => progress.totals.add_many(name, number(count)?),
                None => return Err(format!("no progress: {line}")),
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
mod tests {
    use super::*;

    #[test]
    fn progress_round_trips() {
        let mut progress = Progress {
            next: 17,
            ..Progress::default()
        };
        progress.totals.add_many("waits: no-permits", 5);
        assert_eq!(Progress::parse(&progress.to_string()), Ok(progress));
        assert!(Progress::parse("next one").is_err());
    }
}
