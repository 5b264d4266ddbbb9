//! Finds the partitions that a consumer's topics and pattern stand for.

use crate::client::parse_topic;
use crate::{Client, Error, Result};
use futures_util::future::try_join_all;
use hulse_model::{Domain, TopicName};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use std::collections::BTreeSet;

pub(super) struct Topics {
    /// Each with its partition count, once known.
    named: Vec<(TopicName, Option<u32>)>,
    pattern: Option<Pattern>,
}

struct Pattern {
    domain: Domain,
    namespace: String,
    /// Matches a whole local name.
    regex: PikeVM,
}

impl Topics {
    pub fn new<'a>(names: impl Iterator<Item = &'a str>, pattern: Option<&str>) -> Result<Topics> {
        let named = names.map(|name| Ok((parse_topic(name)?, None)));
        Ok(Topics {
            named: named.collect::<Result<_>>()?,
            pattern: pattern.map(Pattern::parse).transpose()?,
        })
    }

    /// The current partitions of the named topics, and those that match the pattern.
    pub async fn list(&mut self, client: &Client) -> Result<[BTreeSet<TopicName>; 2]> {
        try_join_all(self.named.iter_mut().map(|(topic, count)| async move {
            // A topic never becomes partitioned, and never loses partitions.
            if *count != Some(0) {
                *count = Some(client.partition_count(topic).await?).max(*count);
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
        let matching = match &self.pattern {
            Some(it) => it.filter(&client.topics(&it.namespace, it.domain).await?),
            None => BTreeSet::new(),
        };
        Ok([named, matching])
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Pattern> {
        let (prefix, local) = text.split_at(text.rfind('/').map_or(0, |slash| slash + 1));
        let invalid = |problem: &dyn std::fmt::Display| {
            Error::invalid(format!("invalid topic pattern {text:?}: {problem}"))
        };
        let example = TopicName::parse(&format!("{prefix}topic")).map_err(|it| invalid(&it))?;
        // Alone first, so that a stray parenthesis cannot pair with those added here.
        let regex = PikeVM::new(local).ok();
        let regex = regex.and_then(|_| PikeVM::new(&format!("^(?:{local})$")).ok());
        Ok(Pattern {
            domain: example.domain(),
            namespace: example.namespace().as_str().to_owned(),
            regex: regex.ok_or_else(|| invalid(&"it is not a regular expression"))?,
        })
    }

    fn filter(&self, names: &[String]) -> BTreeSet<TopicName> {
        let mut cache = self.regex.create_cache();
        let names = names.iter().filter_map(|name| TopicName::parse(name).ok());
        let matching = names.filter(|name| {
            let local = name.base().rsplit('/').next().unwrap_or_default();
            // System topics start with two underscores.
            name.domain() == self.domain
                && !local.starts_with("__")
                && self.regex.is_match(&mut cache, local)
        });
        matching.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_without_their_partition_suffix() {
        let names = ["a1", "a2-partition-0", "a10", "xa1", "b", "__change_events"];
        let names = names.map(|name| format!("persistent://t/n/{name}"));
        let matching = |pattern| {
            let matching = Pattern::parse(pattern).unwrap().filter(&names);
            Vec::from_iter(matching.iter().map(|name| name.local().to_owned()))
        };
        assert_eq!(matching(r"t/n/a\d|b"), ["a1", "a2-partition-0", "b"]);
        assert_eq!(matching("persistent://t/n/.*").len(), 5);
        assert_eq!(Pattern::parse("a.*").unwrap().namespace, "public/default");
        for pattern in ["t/n/a(", "t/n/a)(b", "n/a"] {
            assert!(Pattern::parse(pattern).is_err(), "{pattern}");
        }
    }
}
