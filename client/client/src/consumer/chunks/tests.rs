use super::*;
use crate::consumer::Options;
use hulse_model::TopicName;

#[test]
fn partitions_start_messages_until_a_quarter_of_the_budget_is_reserved() {
    for (budget_mib, expected) in [(64, 4), (128, 8), (1, 1)] {
        let mut options = Options::new("s".to_owned());
        options.prefetch_bytes = Some(budget_mib << 20);
        let (queue, options) = (Arc::new(Queue::new(options.budget())), Arc::new(options));
        let mut chunks = Chunks::new(queue.clone());
        let metadata = MessageMetadata {
            num_chunks_from_msg: Some(4),
            total_chunk_msg_size: Some(4 << 20),
            ..MessageMetadata::default()
        };
        let mut started = 0;
        while started < 48 && chunks.admits(started, &metadata) {
            let (topic, driver) = (TopicName::parse("t").unwrap(), crate::driver::channel().0);
            let partition = Partition::new(started, topic, options.clone(), queue.clone(), driver);
            let chunk = Chunk {
                partition: &partition,
                generation: partition.generation(),
                position: Position::new(1, 0),
                metadata: &metadata,
                redelivery_count: 0,
                is_skipped: false,
            };
            chunks.add(&chunk, Ok(Bytes::from_static(b"first")), None);
            started += 1;
        }
        assert_eq!(started, expected);
    }
}
