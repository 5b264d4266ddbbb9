//! Property tests that compare the small collections with the standard ones.

use crate::{SmallMap, SmallQueue};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::{BTreeMap, VecDeque};

proptest! {
    #[test]
    fn small_map_matches_btree_map(steps in vec((0..7u8, 0..5u8, any::<u8>()), 0..60)) {
        let (mut ours, mut model) = (SmallMap::default(), BTreeMap::new());
        for (step, key, value) in steps {
            match step {
                0..3 => assert_eq!(ours.insert(key, value), model.insert(key, value)),
                3..6 => assert_eq!(ours.remove(&key), model.remove(&key)),
                _ => {
                    ours.retain(|_, kept| *kept > value);
                    model.retain(|_, kept| *kept > value);
                }
            }
            assert_eq!((ours.len(), ours.is_empty()), (model.len(), model.is_empty()));
            assert_eq!(ours.first_key_value(), model.first_key_value());
            assert_eq!(ours.last_key_value(), model.last_key_value());
            assert_eq!(ours.last_mut(), model.values_mut().next_back());
            assert!(ours.iter().eq(&model));
            assert!(ours.values_mut().eq(model.values_mut()));
            for key in 0..5 {
                assert_eq!(ours.get(&key), model.get(&key));
                assert_eq!(ours.get_mut(&key), model.get_mut(&key));
                assert!(ours.range(key..).eq(model.range(key..)));
                assert!(ours.range_mut(..key).eq(model.range_mut(..key)));
            }
        }
        assert_eq!(ours, model.clone().into_iter().rev().collect());
        assert!(ours.into_iter().eq(model));
    }

    #[test]
    fn small_queue_matches_vec_deque(steps in vec((0..5u8, any::<u8>()), 0..60)) {
        let (mut ours, mut model) = (SmallQueue::default(), VecDeque::new());
        for (step, item) in steps {
            let is_lower = |front: &mut u8| *front < item;
            match step {
                0 | 1 => {
                    ours.extend([item, !item]);
                    model.extend([item, !item]);
                }
                2 => assert_eq!(ours.pop_front(), model.pop_front()),
                3 => assert_eq!(ours.pop_front_if(is_lower), model.pop_front_if(is_lower)),
                _ => {
                    ours.retain(|kept| *kept > item);
                    model.retain(|kept| *kept > item);
                }
            }
            assert_eq!((ours.len(), ours.is_empty()), (model.len(), model.is_empty()));
            assert_eq!(ours.front(), model.front());
            assert!(ours.iter().eq(&model));
            assert!(ours.iter_mut().eq(&mut model));
        }
        assert!(ours.into_iter().eq(model));
    }
}
