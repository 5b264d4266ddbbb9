#[test]
fn replies_to_a_dead_letter_producer_are_not_taken_for_the_shards_own() {
    assert_eq!(hulse_dead_letter::shard_of(super::INTERNAL_SESSION), None);
}
