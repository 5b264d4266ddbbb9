//! Namespace bundles: hash ranges of topic names, and the unit of ownership in a cluster.

use crate::{NamespaceName, TopicName};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The position of a topic in its namespace's hash space: CRC-32 (IEEE) of its full name.
pub fn topic_hash(topic: &str) -> u32 {
    crc_fast::crc32_iso_hdlc(topic.as_bytes())
}

/// A half-open hash range. A range that ends at `u32::MAX` also includes that value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BundleRange {
    /// The first hash.
    pub lower: u32,
    /// The end of the range.
    pub upper: u32,
}

impl BundleRange {
    /// The whole hash space.
    pub const FULL: BundleRange = BundleRange {
        lower: 0,
        upper: u32::MAX,
    };

    /// Parses Pulsar's format, `0x00000000_0x40000000`.
    pub fn parse(text: &str) -> Option<BundleRange> {
        let (lower, upper) = text.split_once('_')?;
        Some(BundleRange {
            lower: parse_boundary(lower)?,
            upper: parse_boundary(upper)?,
        })
    }

    /// Whether the range contains a hash.
    pub fn contains(self, hash: u32) -> bool {
        (self.lower..self.upper).contains(&hash) || (self.upper == u32::MAX && hash == u32::MAX)
    }

    /// Whether the two ranges share a hash.
    pub fn overlaps(self, other: BundleRange) -> bool {
        self.lower < other.upper && other.lower < self.upper
    }
}

impl fmt::Display for BundleRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:08x}_0x{:08x}", self.lower, self.upper)
    }
}

/// One bundle of a namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bundle {
    /// The namespace.
    pub namespace: NamespaceName,
    /// The hashes of its topics.
    pub range: BundleRange,
}

impl Bundle {
    /// Parses Pulsar's format, `tenant/namespace/0x00000000_0x40000000`.
    pub fn parse(text: &str) -> Option<Bundle> {
        let (namespace, range) = text.rsplit_once('/')?;
        Some(Bundle {
            namespace: NamespaceName::parse(namespace).ok()?,
            range: BundleRange::parse(range)?,
        })
    }

    /// Whether a topic belongs to this bundle.
    pub fn contains(&self, topic: &TopicName) -> bool {
        *topic.namespace() == self.namespace && self.range.contains(topic_hash(topic.as_str()))
    }
}

impl fmt::Display for Bundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.range)
    }
}

/// The bundles of a namespace, which cover the hash space without gaps. The default is a single
/// bundle. Its JSON is Pulsar's `BundlesData`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "BundlesData", into = "BundlesData")]
pub struct Bundles {
    boundaries: Vec<u32>,
}

impl Default for Bundles {
    fn default() -> Bundles {
        Bundles::new([])
    }
}

impl Bundles {
    /// The bundles between these boundaries and the two ends of the hash space.
    pub fn new(boundaries: impl IntoIterator<Item = u32>) -> Bundles {
        let mut boundaries: Vec<u32> = boundaries.into_iter().chain([0, u32::MAX]).collect();
        boundaries.sort_unstable();
        boundaries.dedup();
        Bundles { boundaries }
    }

    /// `count` bundles of equal width, as Pulsar creates them.
    pub fn equal(count: u32) -> Bundles {
        let width = (1u64 << 32) / u64::from(count.max(1));
        Bundles::new((1..count).map(|index| (u64::from(index) * width) as u32))
    }

    /// The boundaries in ascending order, including both ends.
    pub fn boundaries(&self) -> &[u32] {
        &self.boundaries
    }

    /// The ranges in ascending order.
    pub fn ranges(&self) -> impl ExactSizeIterator<Item = BundleRange> + '_ {
        (0..self.boundaries.len() - 1).map(|index| self.range(index))
    }

    /// The index of the range that contains a topic.
    pub fn index_of(&self, topic: &str) -> usize {
        let hash = topic_hash(topic).min(u32::MAX - 1);
        self.boundaries.partition_point(|&lower| lower <= hash) - 1
    }

    /// The bundle that contains a topic of this namespace.
    pub fn bundle_of(&self, topic: &TopicName) -> Bundle {
        Bundle {
            namespace: topic.namespace().clone(),
            range: self.range(self.index_of(topic.as_str())),
        }
    }

    fn range(&self, index: usize) -> BundleRange {
        BundleRange {
            lower: self.boundaries[index],
            upper: self.boundaries[index + 1],
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BundlesData {
    #[serde(default)]
    boundaries: Option<Vec<String>>,
    #[serde(default)]
    num_bundles: usize,
}

impl TryFrom<BundlesData> for Bundles {
    type Error = String;

    fn try_from(data: BundlesData) -> Result<Bundles, String> {
        let parse = |text: &String| {
            parse_boundary(text).ok_or_else(|| format!("invalid bundle boundary {text:?}"))
        };
        let boundaries = data.boundaries.iter().flatten().map(parse);
        Ok(Bundles::new(boundaries.collect::<Result<Vec<_>, _>>()?))
    }
}

impl From<Bundles> for BundlesData {
    fn from(bundles: Bundles) -> BundlesData {
        let boundaries = bundles.boundaries.iter().map(|at| format!("0x{at:08x}"));
        BundlesData {
            num_bundles: bundles.ranges().len(),
            boundaries: Some(boundaries.collect()),
        }
    }
}

fn parse_boundary(text: &str) -> Option<u32> {
    u32::from_str_radix(text.strip_prefix("0x")?, 16).ok()
}

#[cfg(test)]
mod tests;
