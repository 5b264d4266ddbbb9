//! Finds the partitions that a consumer's topics and pattern stand for.

use crate::client::parse_topic;
use crate::driver::TopicWatch;
use crate::{Client, Error, Result};
use futures_util::future::try_join_all;
use hulse_model::topic_pattern::TopicPattern;
use hulse_model::{Domain, TopicName};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use std::collections::BTreeSet;

pub(super) struct Topics {
    /// Each with its partition count, once known.
    named: Vec<(TopicName, Option<u32>)>,
    pattern: Option<Pattern>,
    /// The matching topics that the broker has reported as new. Its list may lag behind.
    created: BTreeSet<TopicName>,
}

struct Pattern {
    domain: Domain,
    namespace: String,
    matcher: Matcher,
}

/// Matches a whole local name.
enum Matcher {
    Java(TopicPattern),
    /// For what only the `regex` crate's syntax allows.
    Rust(PikeVM),
}

impl Topics {
    pub fn new<'a>(names: impl Iterator<Item = &'a str>, pattern: Option<&str>) -> Result<Topics> {
        let named = names.map(|name| Ok((parse_topic(name)?, None)));
        Ok(Topics {
            named: named.collect::<Result<_>>()?,
            pattern: pattern.map(Pattern::parse).transpose()?,
            created: BTreeSet::new(),
        })
    }

    /// The current partitions of the named topics, and those that match the pattern.
    pub async fn list(
        &mut self,
        client: &Client,
        may_create: bool,
    ) -> Result<[BTreeSet<TopicName>; 2]> {
        try_join_all(self.named.iter_mut().map(|(topic, count)| async move {
            client.note_topic(topic);
            // A topic never becomes partitioned, and never loses partitions.
            if *count != Some(0) {
                *count = Some(client.look_up_partitions(topic, may_create).await?).max(*count);
            }
            Ok::<_, Error>(())
        }))
        .await?;
        let mut named = BTreeSet::new();
        for (topic, count) in &self.named {
            match count.unwrap_or(0) {
                0 => named.extend([topic.clone()]),
                count => named.extend(topic.partitions(count)),
            }
        }
        let mut matching = match &self.pattern {
            Some(it) => it.filter(&client.topics(&it.namespace, it.domain).await?),
            None => BTreeSet::new(),
        };
        matching.append(&mut self.created);
        Ok([named, matching])
    }

    /// Has the broker report the changes of the pattern's namespace. It reports no non-persistent topics.
    pub fn watch(&self, client: &Client) -> Option<TopicWatch> {
        let pattern = self
            .pattern
            .as_ref()
            .filter(|it| it.domain == Domain::Persistent)?;
        Some(TopicWatch::start(
            client.driver(),
            client.next_id(),
            pattern.namespace.clone(),
        ))
    }

    /// Waits until `list` may return other topics.
    pub async fn changed(&mut self, watch: Option<&TopicWatch>) {
        let Some((pattern, watch)) = self.pattern.as_ref().zip(watch) else {
            return std::future::pending().await;
        };
        loop {
            let changes = watch.changes().await;
            let (created, deleted) = (
                pattern.filter(&changes.created),
                pattern.filter(&changes.deleted),
            );
            self.created.extend(created.difference(&deleted).cloned());
            if changes.is_incomplete || !created.is_empty() || !deleted.is_empty() {
                return;
            }
        }
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Pattern> {
        let (prefix, local) = text.split_at(local_start(text));
        let invalid = |problem: &dyn std::fmt::Display| {
            Error::invalid(format!("invalid topic pattern {text:?}: {problem}"))
        };
        let example = TopicName::parse(&format!("{prefix}topic")).map_err(|it| invalid(&it))?;
        // With a domain in front, the parser takes none from the pattern itself.
        let matcher = match TopicPattern::parse(&format!("persistent://{local}")) {
            Ok(pattern) => Matcher::Java(pattern),
            Err(error) => Matcher::Rust(rust_regex(local).ok_or_else(|| invalid(&error))?),
        };
        Ok(Pattern {
            domain: example.domain(),
            namespace: example.namespace().as_str().to_owned(),
            matcher,
        })
    }

    fn filter(&self, names: &[String]) -> BTreeSet<TopicName> {
        let names = names.iter().filter_map(|name| TopicName::parse(name).ok());
        let matching = names.filter(|name| {
            let local = name.base().rsplit('/').next().unwrap_or_default();
            // System topics start with two underscores.
            name.domain() == self.domain && !local.starts_with("__") && self.matches(local)
        });
        matching.collect()
    }

    fn matches(&self, local: &str) -> bool {
        match &self.matcher {
            Matcher::Java(pattern) => pattern.evaluate_text(local).unwrap_or_else(|| {
                let (namespace, pattern) = (&self.namespace, pattern.text());
                tracing::warn!(
                    "leaving out {namespace}/{local}: the pattern {pattern} cannot be evaluated \
                     for it within the limits"
                );
                false
            }),
            Matcher::Rust(regex) => regex.is_match(&mut regex.create_cache(), local),
        }
    }
}

/// The position after the last slash that is not escaped or in a class or group.
fn local_start(pattern: &str) -> usize {
    let (mut start, mut classes, mut groups) = (0, 0, 0);
    let mut bytes = pattern.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'[' => classes += 1,
            b']' if classes > 0 => classes -= 1,
            _ if classes > 0 => {}
            b'(' => groups += 1,
            b')' => groups -= 1,
            b'/' if groups == 0 => start = at + 1,
            _ => {}
        }
    }
    start
}

fn rust_regex(pattern: &str) -> Option<PikeVM> {
    // Alone first, so that a stray parenthesis cannot pair with those added here.
    PikeVM::new(pattern).ok()?;
    PikeVM::new(&format!("^(?:{pattern})$")).ok()
}

#[cfg(test)]
mod tests;
