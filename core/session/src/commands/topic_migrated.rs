//! TOPIC_MIGRATED: a producer or consumer finds its topic in another cluster. No answer: the client notes where, and goes
//! there when it is sent away, by the CLOSE or the ERROR that follows. One that does not know the command hears only that.

use crate::session::{Session, Turn};
use crate::tables::Standing;
use crate::waiting::Waiter;
use hulse_events::{ClusterUrl, Migrant};
use hulse_pulsar_wire::proto::CommandTopicMigrated;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_topic_migrated::ResourceType;

pub(crate) fn told(session: &mut Session, turn: &mut Turn<'_>, whom: Migrant, to: ClusterUrl) {
    let Some((kind, id)) = resource(session, whom) else {
        return session.counters.letters_dropped += 1;
    };
    if session.peer.knows_topic_migrated() {
        let migrated = CommandTopicMigrated {
            resource_id: Some(id),
            resource_type: Some(kind as i32),
            broker_service_url: to.broker,
            broker_service_url_tls: to.broker_tls,
        };
        session.send(turn, Cmd::TopicMigrated(migrated));
    }
}

/// Whom the client knows by which number; `None`: he left meanwhile.
fn resource(session: &Session, whom: Migrant) -> Option<(ResourceType, u64)> {
    match whom {
        Migrant::Producer(id) => {
            let found = session.producers.get(id)?;
            (found.standing == Standing::Ready).then_some((ResourceType::Producer, id))
        }
        Migrant::Consumer(id) => {
            session.consumers.ready(id)?;
            Some((ResourceType::Consumer, id))
        }
        Migrant::Newcomer(ticket) => match session.waiting.get(ticket)? {
            Waiter::Producer { producer_id, .. } => Some((ResourceType::Producer, *producer_id)),
            Waiter::Consumer { consumer_id, .. } => Some((ResourceType::Consumer, *consumer_id)),
            _ => None,
        },
    }
}
