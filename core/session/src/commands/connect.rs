//! CONNECT. Response: CONNECTED, or ERROR with request id -1 followed by a disconnect.

use crate::authentication;
use crate::authorization::{Action, Principal, Resource};
use crate::error_responses::NO_REQUEST;
use crate::interface::CloseReason;
use crate::peer::PROTOCOL_VERSION;
use crate::session::{Context, Phase, Session};
use hulse_events::BrokerError;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandConnect, CommandConnected, FeatureFlags};

/// `proxy_to_broker_url` is ignored: after `proxy_through_service_url`, clients set it to this
/// broker.
pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: CommandConnect) {
    if session.authentication.is_some() {
        return session.close(ctx, CloseReason::SecondConnect);
    }
    let asks_for_entry_metadata =
        (command.feature_flags.as_ref()).is_some_and(FeatureFlags::supports_broker_entry_metadata);
    (session.peer).set_versions(
        command.client_version(),
        command.protocol_version(),
        asks_for_entry_metadata,
    );
    session.peer.supports_partial_producer =
        (command.feature_flags.as_ref()).is_some_and(FeatureFlags::supports_partial_producer);
    session.peer.uses_source_positions = (command.feature_flags.as_ref())
        .is_some_and(FeatureFlags::supports_repl_dedup_by_lid_and_eid);
    match session.settings.authentication {
        Some(policy) if session.peer.principal == Principal::Anonymous => {
            authentication::start(session, ctx, policy, command);
        }
        _ => complete(session, ctx),
    }
}

/// Ends the handshake once the client's principal is known.
pub(crate) fn complete(session: &mut Session, ctx: &mut Context<'_>) {
    if let Err(error) = session.authorize(Action::Connect, Resource::Broker) {
        return reject(session, ctx, error);
    }
    session.phase = Phase::Connected;
    let connected = CommandConnected {
        server_version: Some(session.settings.server_version.clone()),
        protocol_version: Some(session.peer.protocol_version.min(PROTOCOL_VERSION)),
        max_message_size: Some(
            i32::try_from(session.settings.max_message_size).unwrap_or(i32::MAX),
        ),
        feature_flags: Some(supported_features(session)),
    };
    session.send(ctx, Cmd::Connected(connected));
}

pub(crate) fn reject(session: &mut Session, ctx: &mut Context<'_>, error: BrokerError) {
    let reason = CloseReason::ConnectRejected(error.message.clone());
    session.send_error(ctx, NO_REQUEST, error);
    session.close(ctx, reason);
}

/// Advertises only implemented features, because clients rely on the flags without checking
/// further.
fn supported_features(session: &Session) -> FeatureFlags {
    let watchers = session.settings.topic_watchers_enabled;
    FeatureFlags {
        supports_topic_watchers: Some(watchers),
        supports_topic_watcher_reconcile: Some(watchers),
        supports_get_partitioned_metadata_without_auto_creation: Some(true),
        supports_repl_dedup_by_lid_and_eid: Some(true),
        supports_scalable_topics: session.settings.scalable_topics_enabled.then_some(true),
        ..Default::default()
    }
}
