//! TOPIC_MIGRATED: gives a producer or consumer its topic's new cluster. No response. The client
//! reconnects there after the CLOSE or ERROR that follows. Clients that do not support the command
//! get only the latter.

use crate::handles::HandleState;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{ClusterUrl, MigratedClient};
use hulse_pulsar_wire::proto::CommandTopicMigrated;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_topic_migrated::ResourceType;

pub(crate) fn on_migrated(
    session: &mut Session,
    ctx: &mut Context<'_>,
    client: MigratedClient,
    to: ClusterUrl,
) {
    let Some((kind, id)) = resource(session, client) else {
        return session.counters.events_dropped += 1;
    };
    if session.peer.supports_topic_migrated() {
        let migrated = CommandTopicMigrated {
            resource_id: Some(id),
            resource_type: Some(kind as i32),
            broker_service_url: to.broker,
            broker_service_url_tls: to.broker_tls,
        };
        session.send(ctx, Cmd::TopicMigrated(migrated));
    }
}

/// The client's resource type and id, or `None` if it has closed.
fn resource(session: &Session, client: MigratedClient) -> Option<(ResourceType, u64)> {
    match client {
        MigratedClient::Producer(id) => {
            let found = session.producers.get(id)?;
            (found.state == HandleState::Ready).then_some((ResourceType::Producer, id))
        }
        MigratedClient::Consumer(id) => {
            session.consumers.ready(id)?;
            Some((ResourceType::Consumer, id))
        }
        MigratedClient::Pending(op_id) => match session.pending.get(op_id)? {
            PendingRequest::Producer { producer_id, .. } => {
                Some((ResourceType::Producer, *producer_id))
            }
            PendingRequest::Consumer { consumer_id, .. } => {
                Some((ResourceType::Consumer, *consumer_id))
            }
            _ => None,
        },
    }
}
