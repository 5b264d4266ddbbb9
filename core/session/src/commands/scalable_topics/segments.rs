//! A regular topic as segments. Clients route keys by the segment's id, which is the partition's
//! index, so the hash ranges only order the segments.

use hulse_events::{BrokerError, ErrorCode};
use hulse_model::{TopicName, WallTime};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandScalableTopicUpdate, ScalableAssignedSegment, ScalableConsumerAssignment,
    ScalableTopicDag, SegmentInfoProto, SegmentState,
};

const HASH_MAX: u32 = 0xffff;

/// The most that a segment adds to its topic's name in a command.
const SEGMENT_BYTES_MAX: u64 = 56;

/// Returns the partition count if the layout fits in a frame.
pub fn check_size(topic: &TopicName, partitions: u32, max: u32) -> Result<u32, BrokerError> {
    if u64::from(partitions) * (topic.as_str().len() as u64 + SEGMENT_BYTES_MAX) > u64::from(max) {
        let text =
            format!("The list of the {partitions} partitions of {topic} exceeds maxMessageSize");
        return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
    }
    Ok(partitions)
}

/// Clients ignore a layout or assignment with a lower epoch than their last, which may have come from
/// another broker. This one is the same on all, and grows with the partitions and when the topic is
/// created again.
pub fn epoch(incarnation: u64, partitions: u32) -> u64 {
    (incarnation.saturating_mul(1 << 17)).min(i64::MAX as u64 - u64::from(u32::MAX))
        + u64::from(partitions)
}

pub fn layout(
    session_id: u64,
    topic: &TopicName,
    (partitions, epoch): (u32, u64),
    now: WallTime,
) -> Cmd {
    let segments = all(topic, partitions).map(|segment| SegmentInfoProto {
        segment_id: segment.segment_id,
        hash_start: segment.hash_start,
        hash_end: segment.hash_end,
        state: Some(SegmentState::Active as i32),
        created_at_epoch: Some(0),
        created_at_ms: Some(now.0),
        legacy_topic_name: segment.segment_topic,
        ..Default::default()
    });
    let dag = ScalableTopicDag {
        epoch: Some(epoch),
        segments: segments.collect(),
        ..Default::default()
    };
    Cmd::ScalableTopicUpdate(CommandScalableTopicUpdate {
        session_id: Some(session_id),
        dag: Some(dag),
        resolved_topic_name: Some(format!("topic://{}/{}", topic.namespace(), topic.local())),
        ..Default::default()
    })
}

pub fn assignment(
    topic: &TopicName,
    (partitions, epoch): (u32, u64),
    (rank, members): (u32, u32),
) -> ScalableConsumerAssignment {
    let segments = all(topic, partitions)
        .skip(rank as usize)
        .step_by(members.max(1) as usize);
    ScalableConsumerAssignment {
        layout_epoch: Some(epoch),
        segments: segments.collect(),
    }
}

pub fn none(epoch: u64) -> ScalableConsumerAssignment {
    ScalableConsumerAssignment {
        layout_epoch: Some(epoch),
        segments: Vec::new(),
    }
}

fn all(topic: &TopicName, partitions: u32) -> impl Iterator<Item = ScalableAssignedSegment> {
    let names = topic
        .partitions(partitions)
        .chain((partitions == 0).then(|| topic.clone()));
    let width = ((HASH_MAX + 1) / partitions.max(1)).max(1);
    (0..)
        .zip(names)
        .map(move |(index, name): (u32, _)| ScalableAssignedSegment {
            segment_id: Some(index.into()),
            hash_start: Some((index * width).min(HASH_MAX)),
            hash_end: Some(match index + 1 < partitions {
                true => (index * width + width - 1).min(HASH_MAX),
                false => HASH_MAX,
            }),
            segment_topic: Some(name.to_string()),
            bucket_ranges: Vec::new(),
        })
}
