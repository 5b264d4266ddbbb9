use crate::threads::shard_inbox::{COMMAND_BYTES_MAX, ShardClosed, ShardInbox};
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
    let credit = inbox.try_credit(1).unwrap();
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
    let all = inbox.try_credit(COMMAND_BYTES_MAX).unwrap();
    inbox.submit(vec![ping(1)], all).unwrap();
    assert!(inbox.try_credit(1).is_none());
    let waiting = tokio::spawn(Arc::clone(&inbox).credit(1));
    let mut taken = Vec::new();
    inbox.take(&mut taken, true);
    assert!(waiting.await.unwrap().is_ok());
}

#[tokio::test]
async fn closing_the_inbox_fails_waiters() {
    let inbox = Arc::new(ShardInbox::default());
    let all = inbox.try_credit(COMMAND_BYTES_MAX).unwrap();
    let waiting = tokio::spawn(Arc::clone(&inbox).credit(1));
    inbox.close();
    assert_eq!(waiting.await.unwrap().map(|_| ()), Err(ShardClosed));
    assert_eq!(inbox.submit(Vec::new(), all), Err(ShardClosed));
    inbox.push([ping(1)]);
}

#[test]
fn batch_cost_is_capped_at_total_credit() {
    assert_eq!(ShardInbox::cost(1, usize::MAX), COMMAND_BYTES_MAX);
    assert_eq!(ShardInbox::cost(2, 1000), 1512);
}
