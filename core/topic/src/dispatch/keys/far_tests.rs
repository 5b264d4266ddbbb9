use super::Far;
use crate::dispatch::keys::waiting::Size;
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
    fn what_is_put_in_comes_out_in_order(steps in proptest::collection::vec(any::<(u8, u32, u16)>(), 1..200)) {
        let (mut far, mut plain) = (Far::default(), VecDeque::new());
        let mut last = Position::new(3, 5);
        for (what, bytes, messages) in steps {
            match what % 4 {
                0 => prop_assert_eq!(far.pop(), plain.pop_front()),
                1 => last = Position::new(last.ledger + i64::from(what), i64::from(messages)),
                _ => {
                    last.entry += i64::from(what);
                    let size = Size { bytes, messages: u32::from(messages) };
                    prop_assert!(far.len() == 0 || far.is_before(last));
                    far.push(last, size);
                    plain.push_back((last, size));
                }
            }
            prop_assert_eq!(far.len(), plain.len());
            prop_assert!(far.iter().eq(plain.iter().copied()));
            prop_assert_eq!(far.first(), plain.front().map(|(position, _)| *position));
        }
    }
}

#[test]
fn an_entry_takes_a_few_bytes() {
    let mut far = Far::default();
    for entry in 0..1000 {
        let size = Size {
            bytes: 1000,
            messages: 1,
        };
        far.push(Position::new(7, 1_000_000 + 100 * entry), size);
    }
    assert!(far.packed.len() <= 6 * 1000, "{}", far.packed.len());
}
