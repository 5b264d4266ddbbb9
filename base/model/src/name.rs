//! Topic and namespace names, following Pulsar 4.0 (`TopicName`, `NamespaceName`, `NamedEntity`).
//!
//! V1 names (`tenant/cluster/namespace/topic`) are rejected, as in Pulsar 5. Its `topic` and
//! `segment` domains are rejected with a specific error.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Whether a topic keeps its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Domain {
    /// Stored until acknowledged.
    Persistent,
    /// Delivered to connected consumers only, never stored.
    NonPersistent,
}

/// A namespace: `tenant/namespace`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespaceName {
    text: Arc<str>,
    tenant_len: usize,
}

/// A topic (or one partition of one) by its full name, `domain://tenant/namespace/local`. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TopicName {
    parts: Arc<Parts>,
}

#[derive(Debug)]
struct Parts {
    /// The cached hash of `full`. Lookups are far more common than construction, and reading the
    /// string is often a cache miss.
    hash: u64,
    full: String,
    domain: Domain,
    namespace: NamespaceName,
    local_at: usize,
    partition: Option<(u32, usize)>,
}

/// An invalid name. The messages include the input and the expected format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The scheme is not a Pulsar topic domain.
    #[error(
        "Invalid topic domain '{0}' in topic name '{1}': expected persistent:// or non-persistent://"
    )]
    UnknownDomain(String, String),
    /// A Pulsar 5 scalable topic or one of its segments.
    #[error("Topic name '{0}' names a scalable topic ({1}://), which this broker does not serve")]
    Scalable(String, &'static str),
    /// Neither `topic` nor `tenant/namespace/topic`.
    #[error(
        "Invalid short topic name '{0}', it should be in the format of <tenant>/<namespace>/<topic> or <topic>"
    )]
    ShortForm(String),
    /// Not three parts after the scheme.
    #[error("Invalid topic name '{0}': it should be <domain>://<tenant>/<namespace>/<topic>")]
    LongForm(String),
    /// `tenant/cluster/namespace/topic`.
    #[error(
        "Topic name '{0}' has a cluster in it (the old V1 form), which this broker does not serve: use <domain>://<tenant>/<namespace>/<topic>"
    )]
    V1(String),
    /// Not two parts, or an empty one.
    #[error("Invalid namespace name '{0}': it should be <tenant>/<namespace>")]
    NamespaceForm(String),
    /// A tenant or namespace with a character outside `[-=:.\w]`.
    #[error(
        "Invalid tenant or namespace '{0}': only letters, digits and the characters - = : . _ are allowed"
    )]
    Entity(String),
    /// Nothing after the namespace.
    #[error("Topic name '{0}' has no local name")]
    Blank(String),
    /// A component is `.` or `..`, which is not allowed in metadata paths.
    #[error(
        "Invalid topic name '{0}': its tenant, namespace and local name must not be '.' or '..'"
    )]
    Dots(String),
    /// Exceeds `NAME_BYTES_MAX`.
    #[error("Topic name of {0} bytes is too long: at most {max} are allowed", max = NAME_BYTES_MAX)]
    TooLong(usize),
    /// Exceeds `ENCODED_NAME_BYTES_MAX` when URL-encoded.
    #[error(
        "Topic name of {0} bytes when URL-encoded is too long: at most {max} are allowed",
        max = ENCODED_NAME_BYTES_MAX
    )]
    TooLongEncoded(usize),
}

/// Maximum name length in bytes. Pulsar has no limit, but metadata keys do.
pub const NAME_BYTES_MAX: usize = 8 * 1024;

/// Maximum length of a URL-encoded name, where an escaped byte takes three: the longest metadata
/// path, [`NAME_BYTES_MAX`], minus space for the path prefix.
pub const ENCODED_NAME_BYTES_MAX: usize = NAME_BYTES_MAX - 64;
/// Whether `text` is `.` or `..`, which are invalid in metadata paths.
#[must_use]
pub fn is_dots(text: &str) -> bool {
    matches!(text, "." | "..")
}

const PARTITION_SUFFIX: &str = "-partition-";

impl Domain {
    /// The scheme before `://`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Domain::Persistent => "persistent",
            Domain::NonPersistent => "non-persistent",
        }
    }
}

impl NamespaceName {
    /// Validates and joins a tenant and a namespace.
    pub fn new(tenant: &str, namespace: &str) -> Result<NamespaceName, NameError> {
        if tenant.is_empty() || namespace.is_empty() || namespace.contains('/') {
            return Err(NameError::NamespaceForm(format!("{tenant}/{namespace}")));
        }
        for part in [tenant, namespace] {
            let is_allowed =
                |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '=' | ':' | '.' | '_');
            if !part.chars().all(is_allowed) {
                return Err(NameError::Entity(part.to_owned()));
            }
            if is_dots(part) {
                return Err(NameError::Dots(format!("{tenant}/{namespace}")));
            }
        }
        Ok(NamespaceName {
            text: format!("{tenant}/{namespace}").into(),
            tenant_len: tenant.len(),
        })
    }

    /// Parses `tenant/namespace`.
    pub fn parse(text: &str) -> Result<NamespaceName, NameError> {
        match text.split_once('/') {
            Some((tenant, namespace)) => NamespaceName::new(tenant, namespace),
            None => Err(NameError::NamespaceForm(text.to_owned())),
        }
    }

    /// The tenant alone.
    #[must_use]
    pub fn tenant(&self) -> &str {
        &self.text[..self.tenant_len]
    }

    /// The part after the tenant.
    #[must_use]
    pub fn local(&self) -> &str {
        &self.text[self.tenant_len + 1..]
    }

    /// `tenant/namespace`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl TopicName {
    /// Parses a short (`t`, `tenant/ns/t`) or full (`persistent://tenant/ns/t`) name.
    pub fn parse(text: &str) -> Result<TopicName, NameError> {
        if text.len() > NAME_BYTES_MAX {
            return Err(NameError::TooLong(text.len()));
        }
        let Some((scheme, rest)) = text.split_once("://") else {
            let mut parts = text.splitn(4, '/');
            return match (parts.next(), parts.next(), parts.next(), parts.next()) {
                (Some(local), None, ..) => {
                    TopicName::build(Domain::Persistent, "public", "default", local, text)
                }
                (Some(tenant), Some(namespace), Some(local), None) => {
                    TopicName::build(Domain::Persistent, tenant, namespace, local, text)
                }
                _ => Err(NameError::ShortForm(text.to_owned())),
            };
        };
        let domain = match scheme {
            "persistent" => Domain::Persistent,
            "non-persistent" => Domain::NonPersistent,
            "topic" => return Err(NameError::Scalable(text.to_owned(), "topic")),
            "segment" => return Err(NameError::Scalable(text.to_owned(), "segment")),
            other => return Err(NameError::UnknownDomain(other.to_owned(), text.to_owned())),
        };
        let mut parts = rest.splitn(4, '/');
        match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some(tenant), Some(namespace), Some(local), None) => {
                TopicName::build(domain, tenant, namespace, local, text)
            }
            (_, _, _, Some(_)) => Err(NameError::V1(text.to_owned())),
            _ => Err(NameError::LongForm(text.to_owned())),
        }
    }

    /// Builds a name from its components, as in a REST path. `local` must already be URL-decoded.
    pub fn from_parts(
        domain: Domain,
        tenant: &str,
        namespace: &str,
        local: &str,
    ) -> Result<TopicName, NameError> {
        TopicName::build(domain, tenant, namespace, local, local)
    }

    fn build(
        domain: Domain,
        tenant: &str,
        namespace: &str,
        local: &str,
        text: &str,
    ) -> Result<TopicName, NameError> {
        let namespace = NamespaceName::new(tenant, namespace)?;
        if local.trim().is_empty() {
            return Err(NameError::Blank(text.to_owned()));
        }
        if is_dots(local) {
            return Err(NameError::Dots(text.to_owned()));
        }
        if local.contains('/') {
            return Err(NameError::V1(text.to_owned()));
        }
        let full = format!("{}://{}/{}", domain.as_str(), namespace.as_str(), local);
        if full.len() > NAME_BYTES_MAX {
            return Err(NameError::TooLong(full.len()));
        }
        let encoded_len = full.len() - local.len() + url_encode(local).len();
        if encoded_len > ENCODED_NAME_BYTES_MAX {
            return Err(NameError::TooLongEncoded(encoded_len));
        }
        let local_at = full.len() - local.len();
        let partition =
            partition_of(local).map(|(index, suffix_start)| (index, local_at + suffix_start));
        Ok(TopicName {
            parts: Arc::new(Parts {
                hash: hash_of(&full),
                full,
                domain,
                namespace,
                local_at,
                partition,
            }),
        })
    }

    /// The full name, `domain://tenant/namespace/local`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.parts.full
    }

    /// The memory that a lookup reads, to prefetch it into the CPU cache.
    #[inline]
    #[must_use]
    pub fn parts(&self) -> &(impl Sized + use<>) {
        &*self.parts
    }

    /// Whether its messages are stored.
    #[must_use]
    pub fn domain(&self) -> Domain {
        self.parts.domain
    }

    /// The topic's namespace.
    #[must_use]
    pub fn namespace(&self) -> &NamespaceName {
        &self.parts.namespace
    }

    /// The name within the namespace, partition suffix included.
    #[must_use]
    pub fn local(&self) -> &str {
        &self.parts.full[self.parts.local_at..]
    }

    /// The partition's number, if the name ends in `-partition-N` with a plain number.
    #[must_use]
    pub fn partition(&self) -> Option<u32> {
        self.parts.partition.map(|(index, _)| index)
    }

    /// The full name without the partition suffix.
    #[must_use]
    pub fn base(&self) -> &str {
        match self.parts.partition {
            Some((_, suffix_start)) => &self.parts.full[..suffix_start],
            None => &self.parts.full,
        }
    }

    /// The name of partition `index` of this topic.
    pub fn partition_name(&self, index: u32) -> Result<TopicName, NameError> {
        TopicName::parse(&format!("{}{PARTITION_SUFFIX}{index}", self.base()))
    }

    /// The names of the first `count` partitions.
    pub fn partitions(&self, count: u32) -> impl Iterator<Item = TopicName> + use<'_> {
        // A name that is too long with its suffix cannot belong to an existing topic.
        (0..count).filter_map(|index| self.partition_name(index).ok())
    }

    /// The key under which the managed ledger is kept: `tenant/namespace/domain/url-encoded local`.
    #[must_use]
    pub fn persistence_name(&self) -> String {
        let namespace = self.parts.namespace.as_str();
        format!(
            "{namespace}/{}/{}",
            self.parts.domain.as_str(),
            url_encode(self.local())
        )
    }
}

/// The index after the last `-partition-` and the offset of that suffix. The index must have no
/// leading zeros.
fn partition_of(local: &str) -> Option<(u32, usize)> {
    let suffix_start = local.rfind(PARTITION_SUFFIX)?;
    let digits = &local[suffix_start + PARTITION_SUFFIX.len()..];
    let is_numeric = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    if !is_numeric || (digits.len() > 1 && digits.starts_with('0')) || suffix_start == 0 {
        return None;
    }
    let index: u32 = digits.parse().ok()?;
    (index <= i32::MAX as u32).then_some((index, suffix_start))
}

/// `java.net.URLEncoder` with UTF-8: letters, digits and `.-*_` stay, a space becomes `+`, all else `%XX`.
#[must_use]
pub fn url_encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'*' | b'_' => {
                out.push(byte as char)
            }
            b' ' => out.push('+'),
            other => out.push_str(&format!("%{other:02X}")),
        }
    }
    out
}

/// The inverse of [`url_encode`]. Returns `None` for invalid input.
#[must_use]
pub fn url_decode(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'+' => out.push(b' '),
            b'%' => {
                let high = (bytes.next()? as char).to_digit(16)?;
                let low = (bytes.next()? as char).to_digit(16)?;
                out.push((high * 16 + low) as u8);
            }
            other => out.push(other),
        }
    }
    String::from_utf8(out).ok()
}

/// Deterministic across processes.
fn hash_of(text: &str) -> u64 {
    let mut hasher = std::hash::DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

impl PartialEq for TopicName {
    #[inline]
    fn eq(&self, other: &TopicName) -> bool {
        Arc::ptr_eq(&self.parts, &other.parts) || self.parts.full == other.parts.full
    }
}

impl Eq for TopicName {}

impl PartialOrd for TopicName {
    fn partial_cmp(&self, other: &TopicName) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for TopicName {
    fn cmp(&self, other: &TopicName) -> std::cmp::Ordering {
        self.parts.full.cmp(&other.parts.full)
    }
}

impl Hash for TopicName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.parts.hash);
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.parts.full)
    }
}

impl fmt::Display for NamespaceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for TopicName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.parts.full)
    }
}

impl<'de> Deserialize<'de> for TopicName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TopicName, D::Error> {
        let text = String::deserialize(deserializer)?;
        TopicName::parse(&text).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
