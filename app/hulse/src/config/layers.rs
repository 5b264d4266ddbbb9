//! Raw configuration values and their origins.

use super::error::ConfigError;
use super::properties::{self, ReadError};
use super::secrets::printable;
use super::table::{self, Deployment};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

/// Maximum key length. Pulsar's longest key has 80 bytes.
const KEY_BYTES_MAX: usize = 1024;

/// Maximum value length, enough for a list of a thousand names.
const VALUE_BYTES_MAX: usize = 64 * 1024;

/// The prefix that Pulsar's container scripts accept for any key.
const ENVIRONMENT_PREFIX: &str = "PULSAR_PREFIX_";

/// Settings with two keys. As in Pulsar, the first one wins wherever it is set.
#[rustfmt::skip]
const SYNONYMS: [[&str; 2]; 3] = [
    ["managedLedgerOffloadThresholdInBytes", "managedLedgerOffloadAutoTriggerSizeThresholdBytes"],
    ["managedLedgerOffloadDeletionLagInMillis", "managedLedgerOffloadDeletionLagMs"],
    ["managedLedgerOffloadedReadPriority", "managedLedgerDataReadPriority"],
];

/// The variables that Pulsar's start script passes to Java, in its order.
const JAVA_OPTIONS: [&str; 3] = ["PULSAR_MEM", "PULSAR_GC", "PULSAR_EXTRA_OPTS"];

/// Where a value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A file and a 1-based line number.
    File(PathBuf, usize),
    /// An environment variable.
    Environment(String),
    /// A command-line option, such as `--set`.
    Option(&'static str),
}

/// An explicitly set value.
#[derive(Clone, PartialEq, Eq)]
pub struct Value {
    /// As written, white space around it removed.
    pub text: String,
    /// Where the value was set.
    pub origin: Origin,
}

/// All explicitly set values by key. The last value wins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawConfig {
    deployment: Deployment,
    values: BTreeMap<String, Value>,
    /// Environment variables that are named like a key but lack the prefix.
    unprefixed: BTreeMap<String, Value>,
    /// A notice for each key that a file sets to different values.
    repeated: BTreeMap<String, String>,
    is_strict: bool,
}

impl RawConfig {
    /// An empty configuration.
    pub fn new(deployment: Deployment) -> RawConfig {
        RawConfig {
            deployment,
            ..RawConfig::default()
        }
    }

    /// The command that this configuration is for.
    pub fn deployment(&self) -> Deployment {
        self.deployment
    }

    /// Makes an unknown key on the command line an error.
    pub fn strict(self) -> RawConfig {
        RawConfig {
            is_strict: true,
            ..self
        }
    }

    /// Whether an unknown key on the command line is an error.
    pub fn is_strict(&self) -> bool {
        self.is_strict
    }

    /// Adds the values of a properties file.
    pub fn read_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let all = properties::read(path).map_err(|error| match error {
            ReadError::Io(reason) => ConfigError::Unreadable {
                path: path.to_owned(),
                reason,
            },
            ReadError::Syntax(reason) => ConfigError::Syntax {
                path: path.to_owned(),
                reason,
            },
            ReadError::NotUtf8 { key, line } => ConfigError::NotUtf8 {
                key,
                origin: Origin::File(path.to_owned(), line),
            },
        })?;
        for property in all {
            let origin = Origin::File(path.to_owned(), property.line);
            let key = property.key.clone();
            let earlier = self.values.remove(&key);
            self.put(property.key, property.value, origin)?;
            if let Some(earlier) = earlier.filter(|it| it.text != self.values[&key].text) {
                let last = &self.values[&key].origin;
                let notice = format!("{} ({last} overrides {})", printable(&key), earlier.origin);
                self.repeated.insert(key, notice);
            }
        }
        Ok(())
    }

    /// Adds the prefixed environment variables. An unprefixed variable named like a key may belong
    /// to another program, so it is not applied, but it is recorded because Pulsar's scripts would
    /// apply it.
    pub fn read_environment(
        &mut self,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<(), ConfigError> {
        for (name, value) in variables {
            let Some(name) = name.to_str() else { continue };
            let key = name.strip_prefix(ENVIRONMENT_PREFIX);
            let is_unprefixed =
                table::find(name).is_some_and(|key| !key.name.starts_with("hulse."));
            if key.is_none() && !is_unprefixed {
                continue;
            }
            let origin = Origin::Environment(printable(name));
            let Some(text) = value.to_str().map(|text| text.trim().to_owned()) else {
                return Err(ConfigError::NotUtf8 {
                    key: printable(key.unwrap_or(name)),
                    origin,
                });
            };
            match key {
                Some(key) => self.put(key.to_owned(), text, origin)?,
                None => {
                    self.unprefixed
                        .insert(name.to_owned(), Value { text, origin });
                }
            }
        }
        Ok(())
    }

    /// Takes `basicAuthConf` from Java's options if no layer sets it, as Pulsar does.
    pub fn read_java_options(
        &mut self,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<(), ConfigError> {
        let key = "basicAuthConf";
        if self.get(key).is_some_and(|value| !value.text.is_empty()) {
            return Ok(());
        }
        for name in JAVA_OPTIONS {
            for option in variable(name).unwrap_or_default().split_whitespace() {
                if let Some(text) = option.strip_prefix("-Dpulsar.auth.basic.conf=") {
                    let origin = Origin::Environment(name.to_owned());
                    self.put(key.to_owned(), text.to_owned(), origin)?;
                }
            }
        }
        Ok(())
    }

    /// Adds a `--set key=value` argument.
    pub fn read_set(&mut self, argument: &str) -> Result<(), ConfigError> {
        match argument.split_once('=') {
            Some((key, value)) if !key.trim().is_empty() => {
                let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
                self.put(key, value, Origin::Option("--set"))
            }
            // Anything after the key may be a secret.
            _ => Err(ConfigError::BadSet(printable(
                argument.split(['=', ':', ' ']).next().unwrap_or_default(),
            ))),
        }
    }

    /// Sets the data directory from a command-line option.
    pub fn put_data_directory(
        &mut self,
        directory: &Path,
        option: &'static str,
    ) -> Result<(), ConfigError> {
        let (key, origin) = ("hulse.dataDirectory".to_owned(), Origin::Option(option));
        // A lossy conversion would name a different directory.
        match directory.to_str() {
            Some(text) => self.put(key, text.to_owned(), origin),
            None => Err(ConfigError::NotUtf8 { key, origin }),
        }
    }

    /// Adds one value.
    pub fn put(&mut self, key: String, text: String, origin: Origin) -> Result<(), ConfigError> {
        if key.len() > KEY_BYTES_MAX || text.len() > VALUE_BYTES_MAX {
            return Err(ConfigError::TooLong {
                key: printable(&key),
                origin,
                key_max: KEY_BYTES_MAX,
                value_max: VALUE_BYTES_MAX,
            });
        }
        self.values.insert(key, Value { text, origin });
        Ok(())
    }

    /// Gives a key its default again.
    pub fn remove(&mut self, key: &str) {
        self.values.remove(key);
    }

    /// All keys with their values, in the order of the keys, except those that a synonym overrides.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        let all = self.values.iter().map(|(key, value)| (key.as_str(), value));
        all.filter(|(key, _)| self.deciding_key(key) == *key)
    }

    /// The environment variables that are named like a key but lack the prefix.
    pub fn unprefixed(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.unprefixed
            .iter()
            .map(|(key, value)| (key.as_str(), value))
    }

    /// The keys that a file sets to different values, each with the two origins.
    pub fn repeated(&self) -> impl Iterator<Item = &String> {
        self.repeated.values()
    }

    /// The value of a key or its synonym, if set.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(self.deciding_key(key))
    }

    fn deciding_key<'a>(&self, key: &'a str) -> &'a str {
        let mut keys = SYNONYMS.iter().filter(|pair| pair.contains(&key)).flatten();
        let found = keys.find(|key| self.values.get(**key).is_some_and(|it| !it.text.is_empty()));
        found.copied().unwrap_or(key)
    }
}

/// Omits the text, which may be a secret.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value({})", self.origin)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File(path, line) => write!(f, "{}:{line}", path.display()),
            Origin::Environment(name) => write!(f, "environment variable {name}"),
            Origin::Option(option) => f.write_str(option),
        }
    }
}

#[cfg(test)]
mod tests;
