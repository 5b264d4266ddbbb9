//! The expected boundaries follow the formulas of Pulsar's split algorithms.

use crate::{Settings, SplitAlgorithm, SplitError, TopicLoad, split_boundaries};
use hulse_model::BundleRange;

const RANGE: BundleRange = BundleRange {
    lower: 100,
    upper: 1000,
};

/// Topics are pairs of hash and message rate.
fn split(name: &str, topics: &[(u32, f64)], positions: &[u32]) -> Result<Vec<u32>, SplitError> {
    let topic = |&(hash, message_rate): &(u32, f64)| TopicLoad {
        hash,
        message_rate,
        throughput: 0.0,
    };
    let topics: Vec<TopicLoad> = topics.iter().map(topic).collect();
    let algorithm = SplitAlgorithm::parse(name).unwrap();
    split_boundaries(algorithm, RANGE, &topics, positions, &Settings::default())
}

#[test]
fn a_range_is_halved_unless_it_is_too_narrow() {
    let halve = |lower, upper| {
        let (range, settings) = (BundleRange { lower, upper }, Settings::default());
        split_boundaries(SplitAlgorithm::default(), range, &[], &[], &settings)
    };
    assert_eq!(halve(0xc000_0000, u32::MAX), Ok(vec![0xdfff_ffff]));
    assert_eq!(halve(7, 8), Ok(vec![]));
}

#[test]
fn topic_count_splits_between_the_middle_topics() {
    let name = "topic_count_equally_divide";
    let topics = [900, 110, 200, 301, 120].map(|hash| (hash, 0.0));
    assert_eq!(split(name, &topics, &[]), Ok(vec![160]));
    assert_eq!(split(name, &topics[..4], &[]), Ok(vec![250]));
    assert_eq!(split(name, &topics[..1], &[]), Ok(vec![]));
}

#[test]
fn specified_positions_outside_the_range_are_dropped() {
    let (name, topics) = ("specified_positions_divide", [(110, 0.0), (120, 0.0)]);
    let positions = [700, 100, 300, 1000, 300, 5];
    assert_eq!(split(name, &topics, &positions), Ok(vec![300, 700]));
    assert_eq!(split(name, &topics[..1], &positions), Ok(vec![]));
    assert_eq!(split(name, &topics, &[]), Err(SplitError::NoPositions));
}

#[test]
fn flow_splits_where_a_part_would_exceed_the_limit() {
    let name = "flow_or_qps_equally_divide";
    let topics = [(200, 2e4), (300, 9e3), (380, 0.0), (400, 2e4), (600, 2e4)];
    assert_eq!(split(name, &topics, &[]), Ok(vec![351, 501]));
    assert_eq!(split(name, &[(200, 16e3), (300, 16e3)], &[]), Ok(vec![]));
}
