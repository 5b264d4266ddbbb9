//! PING and PONG, and the question of topics whether the peer is alive.

use crate::session::{Context, Session};
use hulse_events::TopicCommand;
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandPing, CommandPong};

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>) {
    session.send(ctx, Cmd::Pong(CommandPong {}));
}

/// Somebody wants a place this peer holds. Any frame from now on shows that it is alive.
///
/// `Expectation:` clients that restart in a hurry find their old connection half open and their name taken.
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
