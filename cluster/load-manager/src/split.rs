//! Pulsar's algorithms for choosing where to split a bundle.

use crate::Settings;
use hulse_model::BundleRange;

/// How to choose the new boundaries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SplitAlgorithm {
    /// In the middle of the range.
    #[default]
    RangeEquallyDivide,
    /// Between the two middle topics.
    TopicCountEquallyDivide,
    /// At the given positions.
    SpecifiedPositionsDivide,
    /// Wherever a part would exceed a bundle's message rate or throughput limit.
    FlowOrQpsEquallyDivide,
}

/// A topic of the bundle to split.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TopicLoad {
    /// Its `topic_hash`.
    pub hash: u32,
    /// Messages per second, in plus out.
    pub message_rate: f64,
    /// Bytes per second, in plus out.
    pub throughput: f64,
}

/// Why a split request is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SplitError {
    /// `specified_positions_divide` was given no position.
    #[error("specified_positions_divide needs at least one split boundary")]
    NoPositions,
}

impl SplitAlgorithm {
    /// Every algorithm.
    pub const ALL: [SplitAlgorithm; 4] = [
        SplitAlgorithm::RangeEquallyDivide,
        SplitAlgorithm::TopicCountEquallyDivide,
        SplitAlgorithm::SpecifiedPositionsDivide,
        SplitAlgorithm::FlowOrQpsEquallyDivide,
    ];

    /// The algorithm that Pulsar calls `name`.
    pub fn parse(name: &str) -> Option<SplitAlgorithm> {
        SplitAlgorithm::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Pulsar's name.
    pub fn name(self) -> &'static str {
        match self {
            SplitAlgorithm::RangeEquallyDivide => "range_equally_divide",
            SplitAlgorithm::TopicCountEquallyDivide => "topic_count_equally_divide",
            SplitAlgorithm::SpecifiedPositionsDivide => "specified_positions_divide",
            SplitAlgorithm::FlowOrQpsEquallyDivide => "flow_or_qps_equally_divide",
        }
    }
}

/// The new boundaries, ascending and strictly inside `range`. None means that the bundle stays
/// whole: as in Pulsar, only `range_equally_divide` splits a bundle with fewer than two topics.
///
/// # Errors
///
/// The algorithm needs `positions` and there are none.
pub fn split_boundaries(
    algorithm: SplitAlgorithm,
    range: BundleRange,
    topics: &[TopicLoad],
    positions: &[u32],
    settings: &Settings,
) -> Result<Vec<u32>, SplitError> {
    let mut topics = topics.to_vec();
    topics.sort_by_key(|it| it.hash);
    let mut boundaries = match algorithm {
        SplitAlgorithm::RangeEquallyDivide => vec![range.lower.midpoint(range.upper)],
        SplitAlgorithm::SpecifiedPositionsDivide if positions.is_empty() => {
            return Err(SplitError::NoPositions);
        }
        _ if topics.len() < 2 => Vec::new(),
        SplitAlgorithm::SpecifiedPositionsDivide => positions.to_vec(),
        SplitAlgorithm::TopicCountEquallyDivide => {
            let middle = topics.len() / 2;
            vec![topics[middle - 1].hash.midpoint(topics[middle].hash)]
        }
        SplitAlgorithm::FlowOrQpsEquallyDivide => by_traffic(topics, settings),
    };
    boundaries.retain(|&at| range.lower < at && at < range.upper);
    boundaries.sort_unstable();
    boundaries.dedup();
    Ok(boundaries)
}

fn by_traffic(mut topics: Vec<TopicLoad>, settings: &Settings) -> Vec<u32> {
    topics.retain(|it| it.message_rate > 0.0 || it.throughput > 0.0);
    let rate_max = settings.bundle_message_rate_max;
    let throughput_max = settings.bundle_throughput_max;
    let margin = 1.0 + settings.flow_split_margin_percent / 100.0;
    let total = |of: fn(&TopicLoad) -> f64| topics.iter().map(of).sum::<f64>();
    let mut boundaries = Vec::new();
    if total(|it| it.message_rate) < rate_max * margin
        && total(|it| it.throughput) < throughput_max * margin
    {
        return boundaries;
    }
    let (mut rate, mut throughput) = (0.0, 0.0);
    for (last, next) in topics.iter().zip(topics.iter().skip(1)) {
        rate += last.message_rate;
        throughput += last.throughput;
        if rate + next.message_rate > rate_max || throughput + next.throughput > throughput_max {
            boundaries.push(last.hash.midpoint(next.hash).saturating_add(1));
            (rate, throughput) = (0.0, 0.0);
        }
    }
    boundaries
}
