//! Topic name matching for pattern subscriptions.

use hulse_model::TopicName;
use regex::{Regex, RegexBuilder};
use std::sync::Arc;

/// Size limit of a compiled pattern; typical ones need a quarter of it. With derived structures a
/// pattern takes two to three times as much. Matching is linear in the length of the name for any
/// pattern.
const PATTERN_BYTES_MAX: usize = 16 * 1024;

/// Size limit of a pattern's DFA cache, per thread.
const DFA_BYTES_MAX: usize = 16 * 1024;

/// A pattern over names of topics without their domain, as in `public/default/orders-.*`; it must match the whole name.
#[derive(Clone, Debug)]
pub struct TopicPattern {
    /// `None` matches every name.
    regex: Option<Arc<Regex>>,
}

impl TopicPattern {
    /// Parses a pattern, ignoring a leading domain.
    ///
    /// # Errors
    ///
    /// The pattern is not an RE2-style regular expression (no look-around or back-references), or
    /// it exceeds the size limit.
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

    /// The regex source, which is the same for equal patterns.
    pub(crate) fn text(&self) -> &str {
        self.regex.as_ref().map_or("", |regex| regex.as_str())
    }

    /// The pattern that matches all topics.
    #[must_use]
    pub fn any() -> TopicPattern {
        TopicPattern { regex: None }
    }

    /// Whether the topic matches. A partition matches if its partitioned topic does.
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

/// Restricts `\d` and `\w` to ASCII, as in RE2 and Java. The Unicode classes would take fifty times
/// the memory.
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
    /// Counts match attempts.
    pub(crate) static MATCHES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
