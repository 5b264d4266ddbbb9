//! Namespace bundles: hash ranges of topic names. One broker serves all of them, so they only
//! select groups of topics.

use crate::HttpApi;
use crate::admin::resource_error;
use crate::response::HttpResponse;
use hulse_broker::handle::BrokerContext;
use hulse_model::{NamespaceName, TopicName};
use hulse_resources::{ResourceError, ResourceRequest};
use serde_json::Value;

/// The full hash range in Pulsar's format.
const FULL_RANGE: &str = "0x00000000_0xffffffff";

impl HttpApi {
    /// A topic's bundle. For a missing namespace this is the full range, as in Pulsar.
    pub(crate) async fn bundle_of(&self, topic: &TopicName) -> HttpResponse {
        let bundles = bundles_of(&self.broker, topic.namespace()).await;
        HttpResponse::text(bundles.name(bundles.index_of(topic)))
    }

    /// Unloads the topics of a namespace, or of one of its bundles.
    pub(super) async fn unload_namespace(
        &self,
        namespace: &NamespaceName,
        bundle: Option<&str>,
    ) -> HttpResponse {
        let boundaries = match self.boundaries(namespace).await {
            Ok(boundaries) => boundaries,
            Err(response) => return response,
        };
        let Some(bundle) = bundle else {
            return self
                .unload_all(|topic| topic.namespace() == namespace)
                .await;
        };
        match find(&boundaries, namespace, bundle) {
            Ok(range) => {
                let matches = |topic: &TopicName| {
                    topic.namespace() == namespace && range.contains(hash(topic.as_str()))
                };
                self.unload_all(matches).await
            }
            Err(text) => HttpResponse::error(412, &text),
        }
    }

    /// Rejects a bundle that the namespace does not have.
    pub(super) async fn validate_bundle(
        &self,
        namespace: &NamespaceName,
        bundle: &str,
    ) -> Result<(), HttpResponse> {
        let boundaries = self.boundaries(namespace).await?;
        let found = find(&boundaries, namespace, bundle).map(drop);
        found.map_err(|text| HttpResponse::error(412, &text))
    }

    /// Filters topics by bundle. An unknown bundle matches nothing, as in Pulsar.
    pub(super) async fn topics_in_bundle(
        &self,
        namespace: &NamespaceName,
        bundle: &str,
        topics: Vec<String>,
    ) -> Result<Vec<String>, HttpResponse> {
        Ok(filter_by_bundle(
            &self.boundaries(namespace).await?,
            bundle,
            topics,
        ))
    }

    async fn boundaries(&self, namespace: &NamespaceName) -> Result<Vec<u32>, HttpResponse> {
        match boundaries_of(&self.broker, namespace).await {
            Err(error) if error.message == "Namespace does not exist" => {
                Err(HttpResponse::error(404, "Namespace not found"))
            }
            found => found.map_err(|error| resource_error(&error)),
        }
    }
}

/// The bundles of a namespace.
pub(crate) struct Bundles(Vec<Range>);

/// Loads a namespace's bundles. A missing namespace has a single bundle, as in Pulsar.
pub(crate) async fn bundles_of(broker: &BrokerContext, namespace: &NamespaceName) -> Bundles {
    let boundaries = boundaries_of(broker, namespace).await.unwrap_or_default();
    Bundles(ranges(&boundaries))
}

impl Bundles {
    /// The index of the bundle that contains a topic.
    pub(crate) fn index_of(&self, topic: &TopicName) -> usize {
        let hash = hash(topic.as_str());
        let found = self.0.iter().position(|range| range.contains(hash));
        found.unwrap_or_default()
    }

    /// The bundle's name in Pulsar's format.
    pub(crate) fn name(&self, bundle: usize) -> String {
        let range = self.0.get(bundle);
        range.map_or(FULL_RANGE.to_owned(), |range| range.name())
    }
}

async fn boundaries_of(
    broker: &BrokerContext,
    namespace: &NamespaceName,
) -> Result<Vec<u32>, ResourceError> {
    let request = ResourceRequest::Policy {
        namespace: namespace.clone(),
        field: "bundles",
    };
    let bundles = broker.resources.request(request).await?;
    let all = bundles.get("boundaries").and_then(Value::as_array);
    let all = all.into_iter().flatten().filter_map(Value::as_str);
    Ok(all.filter_map(parse_boundary).collect())
}

/// A half-open hash range. The last range also includes its upper bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range {
    from: u32,
    to: u32,
}

impl Range {
    fn contains(self, hash: u32) -> bool {
        (self.from..self.to).contains(&hash) || (self.to == u32::MAX && hash == u32::MAX)
    }

    fn name(self) -> String {
        format!("0x{:08x}_0x{:08x}", self.from, self.to)
    }
}

fn ranges(boundaries: &[u32]) -> Vec<Range> {
    let pairs = boundaries.iter().zip(boundaries.iter().skip(1));
    pairs
        .map(|(from, to)| Range {
            from: *from,
            to: *to,
        })
        .collect()
}

fn filter_by_bundle(boundaries: &[u32], bundle: &str, mut topics: Vec<String>) -> Vec<String> {
    let mut ranges = ranges(boundaries).into_iter();
    let range = ranges.find(|range| range.name() == bundle);
    topics.retain(|topic| range.is_some_and(|range| range.contains(hash(topic))));
    topics
}

/// Finds a bundle by name, or returns Pulsar's error message.
fn find(boundaries: &[u32], namespace: &NamespaceName, bundle: &str) -> Result<Range, String> {
    let parts = bundle.split_once('_');
    let numbers = parts.and_then(|(from, to)| Some((parse_boundary(from)?, parse_boundary(to)?)));
    let Some((from, to)) = numbers else {
        return Err(format!("Invalid bundle range: {bundle}"));
    };
    let found = ranges(boundaries)
        .into_iter()
        .find(|range| range.from == from);
    match found {
        None => Err(format!(
            "Invalid lower boundary for bundle {namespace}/{bundle}"
        )),
        Some(range) if range.to != to => Err(format!(
            "Invalid upper boundary for bundle {namespace}/{bundle}. Expected upper boundary of {namespace}/{}",
            range.name()
        )),
        Some(range) => Ok(range),
    }
}

fn parse_boundary(text: &str) -> Option<u32> {
    u32::from_str_radix(text.strip_prefix("0x")?, 16).ok()
}

/// CRC-32 (IEEE 802.3) of the topic name, as in Pulsar.
fn hash(topic: &str) -> u32 {
    let crc = topic.bytes().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(byte), |crc, _| {
            (crc >> 1) ^ (0xEDB8_8320 & (crc & 1).wrapping_neg())
        })
    });
    !crc
}

#[cfg(test)]
mod tests {
    use super::{Range, filter_by_bundle, find, hash, ranges};
    use hulse_model::NamespaceName;

    const FOUR: [u32; 5] = [0, 0x4000_0000, 0x8000_0000, 0xc000_0000, u32::MAX];

    /// The expected values come from Pulsar 4.0.8.
    #[test]
    fn bundle_assignment_matches_pulsar() {
        let bundle = |name: &str| {
            let hash = hash(name);
            let mut all = ranges(&FOUR).into_iter();
            all.find(|range| range.contains(hash)).unwrap().name()
        };
        assert_eq!(bundle("persistent://s/n/look"), "0x80000000_0xc0000000");
        assert_eq!(bundle("non-persistent://s/n/look"), "0xc0000000_0xffffffff");
    }

    #[test]
    fn every_topic_is_in_exactly_one_bundle() {
        let all: Vec<String> = (0..100)
            .map(|index| format!("persistent://a/b/t-{index}"))
            .collect();
        let bundles = ranges(&FOUR)
            .into_iter()
            .map(|range| filter_by_bundle(&FOUR, &range.name(), all.clone()));
        let bundles: Vec<Vec<String>> = bundles.collect();
        assert!(bundles.iter().all(|topics| topics.len() > 10));
        let mut together = bundles.concat();
        together.sort_by_key(|topic| all.iter().position(|one| one == topic));
        assert_eq!(together, all);
        assert!(filter_by_bundle(&FOUR, "0x00000000_0x10000000", all).is_empty());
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
        let find = |bundle| find(&FOUR, &namespace, bundle);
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
