//! The table of all keys, `keys.tsv`, with each key's type, default and support class.
//! `docs/reference/configuration.md` and `docs/reference/status.md` are generated from the same file. `broker-keys.tsv`
//! holds the rows that differ for `hulse broker`.

use super::kind::{Kind, TypedValue};
use std::collections::HashMap;
use std::sync::OnceLock;

const TABLE: &str = include_str!("keys.tsv");
const BROKER_TABLE: &str = include_str!("broker-keys.tsv");

/// The reasons why a key does not apply to `hulse standalone` that do not hold in a cluster.
const STANDALONE_REASONS: [&str; 3] = [
    "one broker",
    "the bookie is embedded",
    "the metadata store is embedded",
];

/// Prefixes of settings that Pulsar passes through to libraries that Hulse does not have.
const PASSTHROUGH_PREFIXES: [(&str, &str); 2] = [
    ("bookkeeper_", "bookie inside"),
    ("brokerClient_", "no inner client"),
];

/// The command that a configuration is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deployment {
    /// `hulse standalone`.
    #[default]
    Standalone,
    /// `hulse broker`.
    Cluster,
}

impl Deployment {
    /// All keys as this deployment treats them.
    pub fn keys(self) -> &'static [Key] {
        static CLUSTER_KEYS: OnceLock<Vec<Key>> = OnceLock::new();
        match self {
            Deployment::Standalone => keys(),
            Deployment::Cluster => CLUSTER_KEYS.get_or_init(cluster_keys),
        }
    }

    /// Looks up a key by name.
    pub fn find(self, name: &str) -> Option<&'static Key> {
        // Both tables have the same order.
        static INDEXES: OnceLock<HashMap<&str, usize>> = OnceLock::new();
        let indexes = INDEXES.get_or_init(|| keys().iter().map(|key| key.name).zip(0..).collect());
        indexes.get(name).map(|index| &self.keys()[*index])
    }
}

/// How Hulse treats a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Supported as in Pulsar.
    Works,
    /// Partly supported; the note says what is missing.
    Partly,
    /// Not supported. Ignoring it does not affect security.
    NotYet,
    /// Not applicable to Hulse; the note gives a short reason.
    Inert,
    /// Not supported, and ignoring it would lose security, durability or a limit. A value that
    /// requests the feature prevents startup. The note says what would be lost and what to do.
    Guards,
    /// Controls durability, which Hulse always provides. Values that would weaken it are ignored.
    Durable,
}

/// One line of the table.
#[derive(Clone, Debug, PartialEq)]
pub struct Key {
    /// Pulsar's name for the key, or a name starting with `hulse.`.
    pub name: &'static str,
    /// The value type.
    pub kind: Kind,
    /// The default. A default in parentheses is computed by Pulsar at startup.
    pub default: &'static str,
    /// Bounds, words or a description, by kind.
    pub allowed: &'static str,
    /// Non-default values that request no missing feature: defaults of other versions and values in
    /// shipped files. `..0` means any number up to 0.
    pub also_accepted: Vec<&'static str>,
    /// The support class.
    pub class: Class,
    /// Text for the documentation and error messages.
    pub note: &'static str,
}

impl Key {
    /// Parses `text`. Returns `None` if it is invalid.
    pub fn parse<'a>(&self, text: &'a str) -> Option<TypedValue<'a>> {
        self.kind.parse(text, self.allowed)
    }

    /// Describes the valid values, to follow "expected ".
    pub fn expected(&self) -> String {
        self.kind.expected(self.allowed)
    }

    /// Whether `text` counts as unset. Pulsar uses the default for an empty value, except for
    /// lists.
    pub fn is_unset(&self, text: &str) -> bool {
        let is_list = self.kind == Kind::List && !self.default.is_empty();
        text.is_empty() && !is_list
    }

    /// Whether `text` is the default.
    pub fn is_default(&self, text: &str) -> bool {
        self.is_unset(text) || self.kind.is_equivalent(text, self.default)
    }

    /// Whether `text` is the default or another value that requests no missing feature.
    pub fn is_satisfied(&self, text: &str) -> bool {
        let is_same = |pattern: &&&str| self.kind.matches(text, pattern);
        self.is_default(text) || self.also_accepted.iter().find(is_same).is_some()
    }

    /// Whether the key is fully or partly supported.
    pub fn is_supported(&self) -> bool {
        matches!(self.class, Class::Works | Class::Partly)
    }
}

/// All keys: Pulsar's, then our own.
pub fn keys() -> &'static [Key] {
    static KEYS: OnceLock<Vec<Key>> = OnceLock::new();
    KEYS.get_or_init(|| TABLE.lines().skip(1).map(key).collect())
}

/// Looks up a key by name.
pub fn find(name: &str) -> Option<&'static Key> {
    Deployment::Standalone.find(name)
}

/// The rows of `broker-keys.tsv`.
pub fn broker_rows() -> impl Iterator<Item = Key> {
    BROKER_TABLE.lines().skip(1).map(key)
}

fn cluster_keys() -> Vec<Key> {
    let rows: Vec<Key> = broker_rows().collect();
    let in_cluster = |key: &Key| match rows.iter().find(|row| row.name == key.name) {
        Some(row) => row.clone(),
        None if STANDALONE_REASONS.contains(&key.note) => Key {
            class: Class::NotYet,
            note: "",
            ..key.clone()
        },
        None => key.clone(),
    };
    keys().iter().map(in_cluster).collect()
}

/// If `name` has a passthrough prefix, the reason why it does not apply to Hulse.
pub fn passthrough_reason(name: &str) -> Option<&'static str> {
    PASSTHROUGH_PREFIXES
        .iter()
        .find_map(|(prefix, reason)| name.starts_with(prefix).then_some(*reason))
}

fn key(line: &'static str) -> Key {
    let columns: Vec<&'static str> = line.split('\t').collect();
    let parsed = match columns[..] {
        [name, kind, default, allowed, also_accepted, class, note] => Kind::from_name(kind)
            .zip(parse_class(class))
            .map(|(kind, class)| Key {
                name,
                kind,
                default,
                allowed,
                also_accepted: also_accepted
                    .split('|')
                    .filter(|value| !value.is_empty())
                    .collect(),
                class,
                note,
            }),
        _ => None,
    };
    // Invariant: the table is part of the program, and a test reads every line of it.
    parsed.unwrap_or_else(|| panic!("keys.tsv has a broken line: {line}"))
}

fn parse_class(name: &str) -> Option<Class> {
    Some(match name {
        "works" => Class::Works,
        "partly" => Class::Partly,
        "not yet" => Class::NotYet,
        "inert" => Class::Inert,
        "guards" => Class::Guards,
        "durable" => Class::Durable,
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
