use super::PackedQueue;
use crate::dispatch::key_shared::queues::EntrySize;
use hulse_model::Position;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::VecDeque;

proptest! {
    #![proptest_config(Config {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(5),
        ..Config::default()
    })]

    #[test]
    fn behaves_like_a_fifo_queue(steps in proptest::collection::vec(any::<(u8, u32, u16)>(), 1..200)) {
        let (mut queue, mut plain) = (PackedQueue::default(), VecDeque::new());
        let mut last = Position::new(3, 5);
        for (what, bytes, messages) in steps {
            match what % 4 {
                0 => prop_assert_eq!(queue.pop(), plain.pop_front()),
                1 => last = Position::new(last.ledger + i64::from(what), i64::from(messages)),
                _ => {
                    last.entry += i64::from(what);
                    let size = EntrySize { bytes, messages: u32::from(messages) };
                    prop_assert!(queue.len() == 0 || queue.ends_before(last));
                    queue.push(last, size);
                    plain.push_back((last, size));
                }
            }
            prop_assert_eq!(queue.len(), plain.len());
            prop_assert!(queue.iter().eq(plain.iter().copied()));
            prop_assert_eq!(queue.first(), plain.front().map(|(position, _)| *position));
        }
    }
}

#[test]
fn an_entry_takes_a_few_bytes() {
    let mut queue = PackedQueue::default();
    for entry in 0..1000 {
        let size = EntrySize {
            bytes: 1000,
            messages: 1,
        };
        queue.push(Position::new(7, 1_000_000 + 100 * entry), size);
    }
    assert!(queue.packed.len() <= 6 * 1000, "{}", queue.packed.len());
}
