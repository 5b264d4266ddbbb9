use crate::{ShardId, TopicName};

#[test]
fn partitions_are_spread_evenly_over_the_shards() {
    let mut counts = [0; 4];
    for partition in 0..16 {
        let name = TopicName::parse(&format!("wide-partition-{partition}")).unwrap();
        counts[ShardId::for_topic(&name, 4).index()] += 1;
    }
    assert_eq!(counts, [4; 4]);
}
