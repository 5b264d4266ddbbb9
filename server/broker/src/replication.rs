//! Carries out the network requests of a shard's replicators, with one task per connection.
//!
//! The queues are bounded by the replicators' windows.

mod endpoint;
mod link;
mod topic_creation;

pub use endpoint::EdgeEndpoint;
pub(crate) use endpoint::Endpoints;
pub(crate) use topic_creation::create as create_topic;

use crate::threads::shard_inbox::ShardInbox;
use hulse_replicator::{LinkId, NetworkEvent, NetworkRequest, ReplicationInput};
use hulse_shard::ShardInput;
use link::{Link, Outgoing};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

/// Concurrent admin requests to other clusters, per shard.
const CREATIONS_MAX: usize = 8;

/// Starts the task that takes one shard's requests. Dropping the sender closes all connections.
pub(crate) fn start(
    endpoints: Arc<Endpoints>,
    inbox: Arc<ShardInbox>,
) -> UnboundedSender<NetworkRequest> {
    let (sender, mut requests) = unbounded_channel();
    tokio::spawn(async move {
        let mut links: BTreeMap<LinkId, (UnboundedSender<Outgoing>, _)> = BTreeMap::new();
        let (mut tasks, creations) = (JoinSet::new(), Arc::new(Semaphore::new(CREATIONS_MAX)));
        while let Some(request) = requests.recv().await {
            while tasks.try_join_next().is_some() {}
            let (link, outgoing) = match request {
                NetworkRequest::Send { link, frames } => (link, Outgoing::Frames(frames)),
                NetworkRequest::RefreshCredentials { link } => (link, Outgoing::RefreshCredentials),
                NetworkRequest::Connect {
                    link: id,
                    remote,
                    address,
                    after,
                } => {
                    let (endpoints, inbox) = (Arc::clone(&endpoints), Arc::clone(&inbox));
                    let (sender, outgoing) = unbounded_channel();
                    let link = Link {
                        id,
                        remote,
                        endpoints,
                        inbox,
                    };
                    links.insert(
                        id,
                        (sender, tasks.spawn(link.run(address, after, outgoing))),
                    );
                    continue;
                }
                NetworkRequest::Close { link } => {
                    if let Some((_, task)) = links.remove(&link) {
                        task.abort();
                    }
                    continue;
                }
                NetworkRequest::CreateTopic {
                    op_id,
                    remote,
                    topic,
                    exists,
                } => {
                    let (endpoints, inbox) = (Arc::clone(&endpoints), Arc::clone(&inbox));
                    let creations = Arc::clone(&creations);
                    tasks.spawn(async move {
                        let _permit = creations.acquire().await;
                        let result =
                            topic_creation::create(&endpoints, &remote, &topic, exists).await;
                        submit(&inbox, NetworkEvent::TopicCreated { op_id, result }, 0).await;
                    });
                    continue;
                }
            };
            // If the task has ended, the shard is about to hear of it.
            if let Some((sender, _)) = links.get(&link) {
                drop(sender.send(outgoing));
            }
        }
    });
    sender
}

/// Waits for credit like a client's connection, so that a remote cannot fill the inbox.
async fn submit(inbox: &Arc<ShardInbox>, event: NetworkEvent, bytes: usize) {
    if let Ok(credit) = inbox
        .shares()
        .own()
        .credit(ShardInbox::cost(1, bytes))
        .await
    {
        let input = ShardInput::Replication(ReplicationInput::Network(event));
        // It fails only when the process exits.
        let _ = inbox.submit(vec![input], credit);
    }
}
