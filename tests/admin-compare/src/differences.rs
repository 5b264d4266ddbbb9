//! The known differences between Hulse's and Pulsar's responses, from the tables in
//! `docs/reference/differences`.
//!
//! After a header line, each row has three cells, separated by tabs: a request; a field with its
//! children (`status`, `body` or a field path); and the reason. In the first two, `*` matches any text.

use crate::Mismatch;
use std::collections::BTreeSet;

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
    /// The rows in order.
    pub all: Vec<Difference>,
}

impl Differences {
    /// Parses a table.
    ///
    /// # Errors
    /// Reports a row that is malformed or has no reason.
    pub fn parse(table: &str) -> Result<Differences, String> {
        let all = table
            .lines()
            .skip(1)
            .map(|line| match Vec::from_iter(line.split('\t'))[..] {
                [call, field, reason] if !reason.is_empty() => Ok(Difference {
                    call: call.to_owned(),
                    field: field.to_owned(),
                }),
                _ => Err(format!("expected `call`, `field` and a reason: {line}")),
            });
        Ok(Differences {
            all: all.collect::<Result<_, _>>()?,
        })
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
