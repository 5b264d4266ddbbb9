//! Namespace bundles: hash ranges of topic names. One broker serves all of them, so they only
//! select groups of topics.

use crate::http::error::{ApiError, ApiResult};
use crc_fast::crc32_iso_hdlc;
use hulse_model::NamespaceName;
use serde::Deserialize;

/// The full hash range in Pulsar's format.
const FULL_RANGE: &str = "0x00000000_0xffffffff";

/// The bundles of a namespace. The default is a single bundle, which is what Pulsar reports for a
/// missing namespace.
#[derive(Default, Deserialize)]
#[serde(from = "BundlesData")]
pub struct Bundles(Vec<Range>);

/// Pulsar's `BundlesData`.
#[derive(Deserialize)]
struct BundlesData {
    #[serde(default)]
    boundaries: Vec<String>,
}

impl From<BundlesData> for Bundles {
    fn from(data: BundlesData) -> Bundles {
        let boundaries = data.boundaries.iter();
        let boundaries = boundaries.filter_map(|text| parse_boundary(text));
        Bundles::new(&boundaries.collect::<Vec<u32>>())
    }
}

impl Bundles {
    fn new(boundaries: &[u32]) -> Bundles {
        let pairs = boundaries.iter().zip(boundaries.iter().skip(1));
        Bundles(pairs.map(|(&from, &to)| Range { from, to }).collect())
    }

    /// The index of the bundle that contains a topic.
    pub fn index_of(&self, topic: &str) -> usize {
        let hash = hash(topic);
        let found = self.0.iter().position(|range| range.contains(hash));
        found.unwrap_or_default()
    }

    /// The bundle's name in Pulsar's format.
    pub fn name(&self, bundle: usize) -> String {
        let range = self.0.get(bundle);
        range.map_or(FULL_RANGE.to_owned(), |range| range.name())
    }

    /// Keeps the topics of one bundle. An unknown bundle matches nothing, as in Pulsar.
    pub fn filter(&self, bundle: &str, mut topics: Vec<String>) -> Vec<String> {
        let range = self.0.iter().find(|range| range.name() == bundle);
        topics.retain(|topic| range.is_some_and(|range| range.contains_topic(topic)));
        topics
    }

    /// Finds a bundle by name, or returns Pulsar's error.
    pub fn find(&self, namespace: &NamespaceName, bundle: &str) -> ApiResult<Range> {
        let parts = bundle.split_once('_');
        let ends = parts.and_then(|(from, to)| parse_boundary(from).zip(parse_boundary(to)));
        let Some((from, to)) = ends else {
            let text = format!("Invalid bundle range: {bundle}");
            return Err(ApiError::new(412, text));
        };
        let text = match self.0.iter().find(|range| range.from == from) {
            Some(range) if range.to == to => return Ok(*range),
            Some(range) => format!(
                "Invalid upper boundary for bundle {namespace}/{bundle}. Expected upper boundary of {namespace}/{}",
                range.name()
            ),
            None => format!("Invalid lower boundary for bundle {namespace}/{bundle}"),
        };
        Err(ApiError::new(412, text))
    }
}

/// A half-open hash range. The last range also includes its upper bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    from: u32,
    to: u32,
}

impl Range {
    pub fn contains_topic(self, topic: &str) -> bool {
        self.contains(hash(topic))
    }

    fn contains(self, hash: u32) -> bool {
        (self.from..self.to).contains(&hash) || (self.to == u32::MAX && hash == u32::MAX)
    }

    fn name(self) -> String {
        format!("0x{:08x}_0x{:08x}", self.from, self.to)
    }
}

fn parse_boundary(text: &str) -> Option<u32> {
    u32::from_str_radix(text.strip_prefix("0x")?, 16).ok()
}

/// CRC-32 (IEEE 802.3) of the topic name, as in Pulsar.
fn hash(topic: &str) -> u32 {
    crc32_iso_hdlc(topic.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::{Bundles, Range};
    use hulse_model::NamespaceName;

    const FOUR: [u32; 5] = [0, 0x4000_0000, 0x8000_0000, 0xc000_0000, u32::MAX];

    /// The expected values come from Pulsar 4.0.8.
    #[test]
    fn bundle_assignment_matches_pulsar() {
        let bundles = Bundles::new(&FOUR);
        let bundle = |name: &str| bundles.name(bundles.index_of(name));
        assert_eq!(bundle("persistent://s/n/look"), "0x80000000_0xc0000000");
        assert_eq!(bundle("non-persistent://s/n/look"), "0xc0000000_0xffffffff");
    }

    #[test]
    fn every_topic_is_in_exactly_one_bundle() {
        let all: Vec<String> = (0..100)
            .map(|index| format!("persistent://a/b/t-{index}"))
            .collect();
        let four = Bundles::new(&FOUR);
        let bundles = (0..4).map(|index| four.filter(&four.name(index), all.clone()));
        let bundles: Vec<Vec<String>> = bundles.collect();
        assert!(bundles.iter().all(|topics| topics.len() > 10));
        let mut together = bundles.concat();
        together.sort_by_key(|topic| all.iter().position(|one| one == topic));
        assert_eq!(together, all);
        assert!(four.filter("0x00000000_0x10000000", all).is_empty());
    }

    #[test]
    fn last_range_includes_its_upper_bound() {
        let last = Range {
            from: 5,
            to: u32::MAX,
        };
        assert!(last.contains(u32::MAX) && last.contains(5) && !last.contains(4));
        let first = Range { from: 0, to: 5 };
        assert!(first.contains(0) && !first.contains(5));
    }

    #[test]
    fn invalid_bundle_is_rejected_with_a_reason() {
        let namespace = NamespaceName::parse("a/b").unwrap();
        let four = Bundles::new(&FOUR);
        let find = |bundle| {
            four.find(&namespace, bundle)
                .map_err(|error| error.to_string())
        };
        assert!(find("0x00000000_0x40000000").is_ok());
        assert_eq!(
            find("0x00000000_0x10000000").unwrap_err(),
            "Invalid upper boundary for bundle a/b/0x00000000_0x10000000. Expected upper boundary of \
             a/b/0x00000000_0x40000000"
        );
        assert!(find("0x1_0x2").unwrap_err().contains("lower"));
        assert!(find("x").unwrap_err().contains("range"));
    }
}
