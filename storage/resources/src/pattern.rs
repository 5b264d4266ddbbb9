//! Which topics a pattern subscription means.

use hulse_model::TopicName;
use regex::{Regex, RegexBuilder};
use std::sync::Arc;

/// The program of one pattern, bytes: ordinary ones need a quarter of it. With all that is made from the program a pattern
/// takes two or three times as much. Matching takes time in proportion to the name, whatever the pattern is.
const PATTERN_BYTES_MAX: usize = 16 * 1024;

/// What matching may remember of a pattern for each thread, bytes.
const DFA_BYTES_MAX: usize = 16 * 1024;

/// A pattern over names of topics without their domain, as in `public/default/orders-.*`; it must match the whole name.
#[derive(Clone, Debug)]
pub struct TopicPattern {
    /// `None`: whatever the name.
    regex: Option<Arc<Regex>>,
}

impl TopicPattern {
    /// Reads a pattern; a domain in front of it is left out.
    ///
    /// # Errors
    /// It is no regular expression of the kind that RE2 and this broker know (no look-around, no back-references), or it
    /// takes too much memory.
    pub fn parse(pattern: &str) -> Result<TopicPattern, regex::Error> {
        let without_domain = pattern
            .split_once("://")
            .map_or(pattern, |(_, without_domain)| without_domain);
        let regex = RegexBuilder::new(&format!("^(?:{})$", with_ascii_classes(without_domain)))
            .size_limit(PATTERN_BYTES_MAX)
            .dfa_size_limit(DFA_BYTES_MAX)
            .build()?;
        let regex = Some(Arc::new(regex));
        Ok(TopicPattern { regex })
    }

    /// Equal patterns have the same.
    pub(crate) fn text(&self) -> &str {
        self.regex.as_ref().map_or("", |regex| regex.as_str())
    }

    /// The pattern of all topics.
    #[must_use]
    pub fn any() -> TopicPattern {
        TopicPattern { regex: None }
    }

    /// Whether it means this topic: a partition is meant where its partitioned topic is.
    #[must_use]
    pub fn matches(&self, topic: &TopicName) -> bool {
        #[cfg(test)]
        MATCHES.set(MATCHES.get() + 1);
        let base = topic.base();
        let without_domain = base.split_once("://").map_or(base, |(_, rest)| rest);
        let regex = self.regex.as_ref();
        regex.is_none_or(|regex| regex.is_match(without_domain))
    }
}

/// Digits and letters are those of ASCII, as RE2 and Java have it. All of Unicode's would take fifty times as much memory.
fn with_ascii_classes(pattern: &str) -> String {
    let mut rewritten = String::with_capacity(pattern.len());
    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        if next != '\\' {
            rewritten.push(next);
            continue;
        }
        match rest.next() {
            Some('d') => rewritten.push_str("[0-9]"),
            Some('D') => rewritten.push_str("[^0-9]"),
            Some('w') => rewritten.push_str("[0-9A-Za-z_]"),
            Some('W') => rewritten.push_str("[^0-9A-Za-z_]"),
            escaped => {
                rewritten.push('\\');
                rewritten.extend(escaped);
            }
        }
    }
    rewritten
}

#[cfg(test)]
thread_local! {
    /// How often any pattern was held against a name.
    pub(crate) static MATCHES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
