use crate::threads::shard_inbox::{ShardClosed, ShardInbox};
use crate::threads::shard_share::{COMMAND_BYTES_MAX, SHARE_BYTES_MAX};
use hulse_shard::{ShardInput, ShardRequest};
use std::sync::Arc;

fn ping(id: u64) -> ShardInput {
    ShardInput::Request(ShardRequest::Ping { id })
}

fn ids(inputs: &[ShardInput]) -> Vec<u64> {
    inputs
        .iter()
        .filter_map(|input| match input {
            ShardInput::Request(ShardRequest::Ping { id }) => Some(*id),
            _ => None,
        })
        .collect()
}

#[test]
fn replies_precede_commands_and_are_never_paused() {
    let inbox = ShardInbox::default();
    let credit = inbox.shares().own().try_credit(1).unwrap();
    inbox.submit(vec![ping(1)], credit).unwrap();
    inbox.push([ping(2)]);
    let mut taken = Vec::new();
    inbox.take(&mut taken, false);
    assert_eq!(ids(&taken), [2]);
    inbox.push([ping(3)]);
    taken.clear();
    inbox.take(&mut taken, true);
    assert_eq!(ids(&taken), [3, 1]);
}

#[tokio::test]
async fn taking_commands_returns_their_credit() {
    let inbox = Arc::new(ShardInbox::default());
    let all = inbox.shares().own().try_credit(SHARE_BYTES_MAX).unwrap();
    inbox.submit(vec![ping(1)], all).unwrap();
    assert!(inbox.shares().own().try_credit(1).is_none());
    let waiting = tokio::spawn(inbox.shares().own().credit(1));
    let mut taken = Vec::new();
    inbox.take(&mut taken, true);
    assert!(waiting.await.unwrap().is_ok());
}

#[tokio::test]
async fn closing_the_inbox_fails_waiters() {
    let inbox = Arc::new(ShardInbox::default());
    let all = inbox.shares().own().try_credit(SHARE_BYTES_MAX).unwrap();
    let waiting = tokio::spawn(inbox.shares().own().credit(1));
    inbox.close();
    assert_eq!(inbox.submit(Vec::new(), all), Err(ShardClosed));
    assert_eq!(waiting.await.unwrap().map(|_| ()), Err(ShardClosed));
    inbox.push([ping(1)]);
}

#[test]
fn batch_cost_is_capped_at_a_share() {
    assert_eq!(ShardInbox::cost(1, usize::MAX), SHARE_BYTES_MAX);
    assert_eq!(ShardInbox::cost(2, 1000), 1512);
}

#[test]
fn a_caller_with_all_its_credit_leaves_some_to_the_others() {
    let inbox = ShardInbox::default();
    let _all = inbox
        .shares()
        .of("greedy")
        .try_credit(SHARE_BYTES_MAX)
        .unwrap();
    assert!(inbox.shares().of("greedy").try_credit(1).is_none());
    let rest = COMMAND_BYTES_MAX - SHARE_BYTES_MAX;
    let _rest = inbox.shares().of("neighbour").try_credit(rest).unwrap();
    assert!(inbox.shares().of("third").try_credit(1).is_none());
}

#[test]
fn callers_take_turns_by_the_cost_of_their_commands() {
    let inbox = ShardInbox::default();
    let [greedy, neighbour] = ["greedy", "neighbour"].map(|name| inbox.shares().of(name));
    let mut taken = Vec::new();
    // A caller that was idle has saved nothing up, so the second round is like the first.
    for _ in 0..2 {
        for id in 10..14 {
            inbox
                .submit(vec![ping(id)], greedy.try_credit(100).unwrap())
                .unwrap();
        }
        for id in 1..4 {
            inbox
                .submit(vec![ping(id)], neighbour.try_credit(45).unwrap())
                .unwrap();
        }
        inbox.take(&mut taken, true);
        assert_eq!(ids(&std::mem::take(&mut taken)), [1, 2, 10, 3, 11, 12, 13]);
    }
}
