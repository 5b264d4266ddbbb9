//! The known differences between Hulse's and Pulsar's responses, parsed from `docs/reference/differences.md`.
//!
//! ```text
//! | `GET persistent/…/stats` | `subscriptions.s.field` | why |
//! ```
//!
//! The first cell names a request; the second names a field and its children: `status`, `body`
//! or a field path. In both, `*` matches any text. Other tables on the page are ignored.

use crate::Mismatch;
use std::collections::BTreeSet;

/// Prefix of the names of transcript steps.
const TRANSCRIPT_PREFIX: &str = "conversation ";

/// A known difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The request name or pattern.
    pub call: String,
    /// The field path.
    pub field: String,
}

/// The known differences.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Differences {
    /// The rows in page order.
    pub all: Vec<Difference>,
}

impl Differences {
    /// Parses the page.
    ///
    /// # Errors
    /// Reports a row that is malformed or has no reason.
    pub fn parse(page: &str) -> Result<Differences, String> {
        let lines = page.lines().filter(|line| line.starts_with("| `"));
        let all = lines.map(|line| {
            let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
            match cells[..] {
                [call, field, reason] if !reason.is_empty() => Ok(Difference {
                    call: call.trim_matches('`').to_owned(),
                    field: field.trim_matches('`').to_owned(),
                }),
                _ => Err(format!("expected `call`, `field` and a reason: {line}")),
            }
        });
        Ok(Differences {
            all: all.collect::<Result<_, _>>()?,
        })
    }

    /// Keeps the differences of HTTP requests.
    #[must_use]
    pub fn for_http(mut self) -> Differences {
        self.all
            .retain(|one| !one.call.starts_with(TRANSCRIPT_PREFIX));
        self
    }

    /// Keeps the differences of protocol transcripts.
    #[must_use]
    pub fn for_transcripts(mut self) -> Differences {
        self.all
            .retain(|one| one.call.starts_with(TRANSCRIPT_PREFIX));
        self
    }

    /// Returns the mismatches that no known difference covers. Adds the indexes of the rows that
    /// matched to `matched`.
    pub fn unexplained(
        &self,
        name: &str,
        found: Vec<Mismatch>,
        matched: &mut BTreeSet<usize>,
    ) -> Vec<Mismatch> {
        let is_unexplained = |mismatch: &Mismatch| {
            let mut explained = false;
            for (number, difference) in self.all.iter().enumerate() {
                if difference.applies_to(name) && difference.covers(&mismatch.field) {
                    matched.insert(number);
                    explained = true;
                }
            }
            !explained
        };
        found.into_iter().filter(is_unexplained).collect()
    }

    /// The rows that matched no mismatch.
    #[must_use]
    pub fn stale(&self, matched: &BTreeSet<usize>) -> Vec<&Difference> {
        let numbered = self.all.iter().enumerate();
        let unmatched = numbered.filter(|(number, _)| !matched.contains(number));
        unmatched.map(|(_, difference)| difference).collect()
    }
}

impl Difference {
    fn applies_to(&self, name: &str) -> bool {
        matches(&self.call, name)
    }

    fn covers(&self, field: &str) -> bool {
        matches(&self.field, field) || matches(&format!("{}.*", self.field), field)
    }
}

/// Whether `text` matches a pattern in which `*` stands for any text.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, pattern)) = pattern.split_once('*') else {
        return pattern == text;
    };
    text.strip_prefix(prefix).is_some_and(|rest| {
        (0..=rest.len()).any(|at| rest.get(at..).is_some_and(|tail| matches(pattern, tail)))
    })
}
