use super::shards_for;

#[test]
fn shards_follow_the_cores_and_the_memory() {
    let by_cores = [1, 2, 3, 4, 8, 16, 192].map(|cores| shards_for(cores, None));
    assert_eq!(by_cores, [1, 1, 1, 2, 4, 8, 8]);
    let by_memory = [64, 511, 512, 1024, 65_536].map(|mib| shards_for(64, Some(mib << 20)));
    assert_eq!(by_memory, [1, 1, 2, 4, 8]);
}
