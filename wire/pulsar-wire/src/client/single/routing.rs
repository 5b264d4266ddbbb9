//! Routing to a topic's owner with a single connection.
//!
//! The client tries the current broker first, because that broker may advertise a different address
//! than the application used. It then switches to the broker from the lookup, unless another
//! producer or consumer uses the connection.

use super::{Client, Handover};
use crate::client::connection::CloseReason;
use crate::client::context::Context;
use crate::client::interface::ClientError;
use crate::client::lifecycle::{LifecycleInput, Stage};
use crate::client::lookup::{Lookup, LookupOutcome, Route};
use crate::client::requests::Handle;
use crate::proto::ServerError;

impl Client {
    /// The `host:port` for the next connection; `None` means the application's service URL.
    pub fn target_broker(&self) -> Option<&str> {
        let route = self.route.as_ref()?;
        route.proxy_target().is_none().then(|| route.broker())
    }

    /// Whether the client has disconnected in order to reach another broker.
    pub fn is_switching_broker(&self) -> bool {
        self.route.is_some() && !self.connection.is_up()
    }

    pub(super) fn handle_lookup_outcome(
        &mut self,
        ctx: &mut Context<'_>,
        handle: Handle,
        outcome: LookupOutcome,
    ) {
        if let Some(handovers) = &mut self.handovers {
            return handovers.push((handle, Handover::LookedUp(outcome)));
        }
        let input = match outcome {
            LookupOutcome::Found => LifecycleInput::Open,
            LookupOutcome::Failed(error) => LifecycleInput::Rejected(error),
            LookupOutcome::Partitioned(partitions) => {
                let topic = self.lookups.get(&handle).map_or("", Lookup::topic);
                let text = format!(
                    "Topic {topic} has {partitions} partitions: specify one, such as {topic}-partition-0"
                );
                LifecycleInput::Fail(ClientError {
                    partitions,
                    ..ClientError::local(text)
                })
            }
            LookupOutcome::Redirect { url, route } => {
                let may_switch = self.settings.follow_lookups && !self.is_connection_shared(handle);
                if let Some(route) = route.filter(|_| may_switch) {
                    return self.switch_broker(ctx, route);
                }
                LifecycleInput::Fail(ClientError::local(other_broker_error(&url)))
            }
        };
        self.advance(ctx, handle, input);
    }

    /// After the current broker rejected a topic, switches to the broker from the lookup if that is
    /// possible.
    pub(super) fn handle_rejection(
        &mut self,
        ctx: &mut Context<'_>,
        handle: Handle,
        mut error: ClientError,
    ) {
        if let Some(handovers) = &mut self.handovers {
            return handovers.push((handle, Handover::Rejected(error)));
        }
        let current = self.route.as_ref().map(Route::broker);
        if let Some(route) = self.lookups.get_mut(&handle).and_then(Lookup::take_route)
            && self.settings.follow_lookups
            && current != Some(route.broker())
            && error.code == Some(ServerError::ServiceNotReady)
            && self.failed_route.take().as_ref() != Some(&route)
        {
            if !self.is_connection_shared(handle) {
                return self.switch_broker(ctx, route);
            }
            error.message = format!("{error}. {}", other_broker_error(route.broker()));
        }
        self.advance(ctx, handle, LifecycleInput::Rejected(error));
    }

    /// Chooses the next route when the connection ends. If the handshake did not complete, the
    /// target broker is unreachable, even if a proxy keeps accepting connections.
    pub(super) fn leave_route(&mut self, ctx: &mut Context<'_>) {
        let proxy_route = self.next_proxy_route();
        let route = std::mem::replace(&mut self.route, proxy_route);
        if let Some(route) = route.filter(|_| !self.connection.is_up()) {
            self.advance_all(ctx, &LifecycleInput::Unreachable(route.broker().to_owned()));
            self.failed_route = Some(route);
        }
    }

    /// The broker to name in the next CONNECT to a proxy. A proxy serves no topics itself, and
    /// disconnects a client that opens one without naming a broker.
    fn next_proxy_route(&self) -> Option<Route> {
        self.stages()
            .filter(|(_, stage)| self.settings.follow_lookups && matches!(stage, Stage::Opening(_)))
            .filter_map(|(handle, _)| self.lookups.get(&handle)?.route())
            .find(|route| route.proxy_target().is_some() && self.route.as_ref() != Some(*route))
            .cloned()
    }

    /// Whether another producer or consumer uses this connection.
    fn is_connection_shared(&self, handle: Handle) -> bool {
        self.stages()
            .any(|(other, stage)| other != handle && stage.is_attached())
    }

    fn switch_broker(&mut self, ctx: &mut Context<'_>, route: Route) {
        let reason = format!("the topic is served by {}", route.broker());
        self.disconnect(ctx, CloseReason(reason));
        self.route = Some(route);
    }
}

fn other_broker_error(broker: &str) -> String {
    format!("The topic is served by {broker}, but this client connects to only one broker")
}
