//! PING, PONG and liveness checks requested by topics.

use crate::session::{Context, Session};
use hulse_events::TopicCommand;
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandPing, CommandPong};

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>) {
    session.send(ctx, Cmd::Pong(CommandPong {}));
}

/// Probes the peer because a new producer or consumer conflicts with one of its own. Any later
/// frame proves that it is alive.
///
/// `Expectation:` a client that restarts quickly finds its name still in use by its old, half-open
/// connection.
pub(crate) fn check_liveness(
    session: &mut Session,
    ctx: &mut Context<'_>,
    topic: TopicName,
    token: u64,
) {
    if session.probes.timeout().is_zero() {
        return session.send_to_topic(ctx, &topic, TopicCommand::ConnectionAlive { token });
    }
    session.probes.start(topic, token, ctx.now.instant);
    if session.peer.supports_ping() {
        session.send(ctx, Cmd::Ping(CommandPing {}));
    }
}
