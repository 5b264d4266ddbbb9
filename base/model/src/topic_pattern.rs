//! Topic name matching for pattern subscriptions, in the syntax of `java.util.regex`.
//!
//! A pattern runs on a finite automaton if it has a small one, which is linear in the length of the
//! name. Look-around, back references and large counted repetitions run on a backtracking matcher
//! with a step limit.
//!
//! The Java client subscribes to every topic that a watcher announces, and to every topic of a list
//! that is marked as filtered. A name that cannot be evaluated must therefore never count as a
//! match.

mod backtracking;
mod classes;
mod parser;
mod tree;

use crate::TopicName;
use regex_automata::meta::Regex;
use regex_syntax::hir::{Hir, Look};
use std::sync::Arc;
use tree::Node;

/// Size limit of a pattern's automaton; typical ones need a quarter of it. With derived structures
/// a pattern takes two to three times as much.
const AUTOMATON_BYTES_MAX: usize = 16 * 1024;

/// Size limit of a pattern's DFA cache, per thread.
const DFA_BYTES_MAX: usize = 16 * 1024;

/// The pattern that Pulsar does not evaluate, because it stands for all topics.
const ANY: &str = ".*";

/// The characters that end a line in Java.
const LINE_TERMINATORS: &str = "\n\r\u{85}\u{2028}\u{2029}";

/// Why a pattern cannot be evaluated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PatternError(String);

/// A pattern over topic names without their domain, as in `public/default/orders-.*`. It must match
/// the whole name.
#[derive(Clone, Debug)]
pub struct TopicPattern(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    text: String,
    engine: Engine,
    has_line_anchor: bool,
}

#[derive(Debug)]
enum Engine {
    Any,
    Automaton(Regex),
    Backtracking { root: Node, groups: usize },
}

impl TopicPattern {
    /// Parses a pattern, ignoring its domain.
    ///
    /// # Errors
    ///
    /// The pattern is invalid, exceeds a limit of `parser`, or uses Unicode blocks, graphemes or
    /// character names.
    pub fn parse(pattern: &str) -> Result<TopicPattern, PatternError> {
        let text = without_domain(pattern);
        if text == ANY {
            return Ok(TopicPattern::any());
        }
        let syntax = parser::parse(&text)?;
        let engine = match automaton(&syntax.root) {
            Some(regex) => Engine::Automaton(regex),
            None => Engine::Backtracking {
                root: syntax.root,
                groups: syntax.groups,
            },
        };
        Ok(TopicPattern(Arc::new(Compiled {
            text,
            engine,
            has_line_anchor: syntax.has_line_anchor,
        })))
    }

    /// The pattern without its domain, which is the same for equal patterns.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// The pattern that matches all topics.
    #[must_use]
    pub fn any() -> TopicPattern {
        TopicPattern(Arc::new(Compiled {
            text: ANY.to_owned(),
            engine: Engine::Any,
            has_line_anchor: false,
        }))
    }

    /// Whether the topic is known to match. A partition matches if its partitioned topic does.
    #[must_use]
    pub fn matches(&self, topic: &TopicName) -> bool {
        self.evaluate(topic) == Some(true)
    }

    /// Whether a name other than a topic's, such as a host's, is known to match.
    #[must_use]
    pub fn matches_text(&self, name: &str) -> bool {
        self.evaluate_text(name) == Some(true)
    }

    /// Keeps the matching names and returns `true`. If one name cannot be evaluated, keeps all and
    /// returns `false`, so that the client can filter the list itself.
    pub fn filter(&self, names: &mut Vec<String>) -> bool {
        let evaluate = |name: &String| match TopicName::parse(name) {
            Ok(topic) => self.evaluate(&topic),
            Err(_) => Some(false),
        };
        let Some(matches) = names.iter().map(evaluate).collect::<Option<Vec<bool>>>() else {
            return false;
        };
        let mut matches = matches.into_iter();
        names.retain(|_| matches.next() == Some(true));
        true
    }

    /// `None` if the result is unknown.
    fn evaluate(&self, topic: &TopicName) -> Option<bool> {
        #[cfg(feature = "count-matches")]
        MATCHES.set(MATCHES.get() + 1);
        let base = topic.base();
        self.evaluate_text(base.split_once("://").map_or(base, |(_, rest)| rest))
    }

    /// Whether a name matches; `None` if that cannot be decided within the limits.
    #[must_use]
    pub fn evaluate_text(&self, name: &str) -> Option<bool> {
        let ends_line = |it: char| !it.is_ascii_graphic() && LINE_TERMINATORS.contains(it);
        if self.0.has_line_anchor && name.contains(ends_line) {
            return None;
        }
        match &self.0.engine {
            Engine::Any => Some(true),
            Engine::Automaton(regex) => Some(regex.is_match(name)),
            Engine::Backtracking { root, groups } => backtracking::matches(root, *groups, name),
        }
    }
}

/// Splits `text` around the matches of a pattern, as Java's `String.split` does.
///
/// # Errors
///
/// The pattern is invalid, or cannot be evaluated on this text.
pub fn split<'a>(pattern: &str, text: &'a str) -> Result<Vec<&'a str>, PatternError> {
    let syntax = parser::parse(pattern)?;
    let unknown = || PatternError("it is too complex for this text".to_owned());
    if syntax.has_line_anchor && text.contains(|it| LINE_TERMINATORS.contains(it)) {
        return Err(unknown());
    }
    let (mut parts, mut part_start) = (Vec::new(), 0);
    for start in (0..=text.len()).filter(|at| text.is_char_boundary(*at)) {
        let mut end = start;
        let mut accept = |at| {
            end = at;
            true
        };
        let is_match = start >= part_start
            && backtracking::match_at(&syntax.root, syntax.groups, (text, start), &mut accept)
                .ok_or_else(unknown)?;
        // An empty match at the start gives no empty part.
        if is_match && end > 0 {
            parts.push(&text[part_start..start]);
            part_start = end;
        }
    }
    let has_matched = !parts.is_empty();
    parts.push(&text[part_start..]);
    while has_matched && parts.pop_if(|it| it.is_empty()).is_some() {}
    Ok(parts)
}

/// Removes the domain but keeps what precedes it, such as the `\Q` of `Pattern.quote` or `(?i)`.
fn without_domain(pattern: &str) -> String {
    let Some((before, rest)) = pattern.split_once("://") else {
        return pattern.to_owned();
    };
    let prefix = before.strip_suffix("non-persistent");
    let prefix = prefix.or_else(|| before.strip_suffix("persistent"));
    format!("{}{rest}", prefix.unwrap_or_default())
}

/// `None` if the pattern needs backtracking or its automaton is too large.
fn automaton(root: &Node) -> Option<Regex> {
    let whole = vec![Hir::look(Look::Start), root.to_hir()?, Hir::look(Look::End)];
    let config = Regex::config()
        .nfa_size_limit(Some(AUTOMATON_BYTES_MAX))
        .hybrid_cache_capacity(DFA_BYTES_MAX)
        .onepass(false);
    let mut builder = Regex::builder();
    builder.configure(config);
    builder.build_from_hir(&Hir::concat(whole)).ok()
}

#[cfg(feature = "count-matches")]
thread_local! {
    /// Counts match attempts.
    pub static MATCHES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
mod tests;
