use super::{Batcher, Sender};
use futures_util::FutureExt;
use futures_util::future::join_all;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Doubles numbers. A 0 fails the others in its batch, and equal numbers conflict.
#[derive(Default)]
struct Doubler(RefCell<Vec<Vec<u32>>>);

impl Sender for Doubler {
    type Request = u32;
    type Response = u32;
    type Footprint = BTreeSet<u32>;

    fn size(_: &u32) -> (usize, usize) {
        (32, 0)
    }

    fn admit(numbers: &mut BTreeSet<u32>, number: &u32) -> bool {
        numbers.insert(*number)
    }

    async fn send(&self, batch: &[Rc<u32>]) -> Vec<Option<u32>> {
        let batch = Vec::from_iter(batch.iter().map(|it| **it));
        let mut sorted = batch.clone();
        sorted.sort_unstable();
        self.0.borrow_mut().push(sorted);
        tokio::task::yield_now().await;
        let double = |number: &u32| (*number == 0 || !batch.contains(&0)).then_some(number * 2);
        batch.iter().map(double).collect()
    }
}

async fn batches_of(numbers: &[u32]) -> Vec<Vec<u32>> {
    let batcher = Batcher::new(Doubler::default(), 128);
    let doubled = join_all(numbers.iter().map(|it| batcher.run(*it))).await;
    assert_eq!(doubled, Vec::from_iter(numbers.iter().map(|it| it * 2)));
    batcher.sender.0.take()
}

#[tokio::test]
async fn a_batch_ends_at_its_limit_or_at_a_conflict() {
    let batches = batches_of(&[1, 2, 3, 4, 5, 6, 5, 7]).await;
    assert_eq!(batches, [&[1, 2, 3, 4][..], &[5, 6], &[5, 7]]);
}

#[tokio::test]
async fn requests_that_another_has_failed_are_sent_again() {
    assert_eq!(batches_of(&[1, 0, 2]).await, [&[0, 1, 2][..], &[1, 2]]);
}

#[tokio::test]
async fn a_cancelled_request_is_not_sent_and_stops_no_other() {
    let batcher = Batcher::new(Doubler::default(), 128);
    let [mut first, mut second] = [1, 2].map(|it| batcher.run(it).boxed_local());
    assert_eq!(
        [&mut first, &mut second].map(FutureExt::now_or_never),
        [None; 2]
    );
    drop(first);
    assert_eq!(second.await, 4);
    assert_eq!(batcher.sender.0.take(), [[2]]);
}
