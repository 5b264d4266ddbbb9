//! Routing to a topic's owner with a single connection.
//!
//! The client tries the current broker first, because that broker may advertise a different address
//! than the application used. It then switches to the broker from the lookup, unless another
//! producer or consumer uses the connection.

use crate::client::{Client, Context};
use crate::interface::ClientError;
use crate::lifecycle::Stage;
use crate::requests::Handle;
use hulse_pulsar_wire::proto::{CommandLookupTopicResponse, ServerError};

/// Maximum number of lookup redirects, as in the Java client.
const REDIRECTS_MAX: u32 = 20;

/// The broker returned by a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// `host:port`.
    broker: String,
    /// The service URL is a proxy that forwards to the broker named in CONNECT.
    through_proxy: bool,
}

impl Route {
    pub fn from_lookup(response: &CommandLookupTopicResponse) -> Option<Route> {
        let (_, address) = response.broker_service_url().split_once("://")?;
        Some(Route {
            broker: address.trim_end_matches('/').to_owned(),
            through_proxy: response.proxy_through_service_url(),
        })
    }

    /// The value for `proxy_to_broker_url` in CONNECT.
    pub fn proxy_target(&self) -> Option<&str> {
        self.through_proxy.then_some(self.broker.as_str())
    }
}

impl Client {
    /// The `host:port` for the next connection; `None` means the application's service URL.
    pub fn target_broker(&self) -> Option<&str> {
        let route = self.connection.route.as_ref()?;
        (!route.through_proxy).then_some(route.broker.as_str())
    }

    /// Whether the client has disconnected in order to reach another broker.
    pub fn is_switching_broker(&self) -> bool {
        self.connection.route.is_some() && !self.connection.is_up()
    }

    /// The broker to name in the next CONNECT to a proxy. A proxy serves no topics itself, and
    /// disconnects a client that opens one without naming a broker.
    pub(crate) fn next_proxy_route(&self) -> Option<Route> {
        let current = self.connection.route.as_ref();
        self.lifecycles().find_map(|(_, lifecycle)| {
            let route = lifecycle.route.as_ref()?;
            let is_rejected = matches!(lifecycle.stage, Stage::Opening(_)) && route.through_proxy;
            (is_rejected && current != Some(route)).then(|| route.clone())
        })
    }

    /// After the current broker rejected a topic, switches to the broker from the lookup. Returns
    /// the error if that is not possible.
    pub(crate) fn follow_lookup(
        &mut self,
        ctx: &mut Context<'_>,
        handle: Handle,
        error: ClientError,
    ) -> Option<ClientError> {
        let route = self
            .lifecycle(handle)
            .and_then(|lifecycle| lifecycle.route.take());
        let current = self.connection.route.as_ref();
        let is_elsewhere =
            |route: &Route| current.is_none_or(|current| current.broker != route.broker);
        let Some(route) = route.filter(is_elsewhere) else {
            return Some(error);
        };
        if error.code != Some(ServerError::ServiceNotReady)
            || self.connection.failed_route.take().as_ref() == Some(&route)
        {
            return Some(error);
        }
        if self.is_connection_shared(handle) {
            let message = format!("{error}. {}", other_broker_error(&route.broker));
            return Some(ClientError { message, ..error });
        }
        self.switch_broker(ctx, route);
        None
    }

    /// Repeats the lookup at the broker named in the redirect.
    pub(crate) fn handle_redirect(
        &mut self,
        ctx: &mut Context<'_>,
        handle: Handle,
        response: &CommandLookupTopicResponse,
    ) {
        let may_switch = self.settings.follow_lookups && !self.is_connection_shared(handle);
        let route = Route::from_lookup(response).filter(|_| may_switch);
        match (route, self.lifecycle(handle)) {
            (Some(route), Some(lifecycle)) if lifecycle.redirects.0 < REDIRECTS_MAX => {
                lifecycle.redirects = (lifecycle.redirects.0 + 1, response.authoritative());
                self.switch_broker(ctx, route);
            }
            _ => {
                let text = other_broker_error(response.broker_service_url());
                self.fail_permanently(ctx, handle, ClientError::local(text));
            }
        }
    }

    /// The target broker is unreachable, even if a proxy keeps accepting connections. This counts
    /// toward the retry timeout of producers and consumers that were never open.
    pub(crate) fn handle_unreachable(&mut self, ctx: &mut Context<'_>, route: &Route) {
        let now = ctx.now.instant;
        let new = self
            .lifecycles()
            .filter(|(_, lifecycle)| !lifecycle.was_open);
        let new: Vec<Handle> = new.map(|(handle, _)| handle).collect();
        for handle in new {
            let Some(lifecycle) = self.lifecycle(handle) else {
                continue;
            };
            let rejected_for = now.since(*lifecycle.rejected_since.get_or_insert(now));
            if self
                .settings
                .open_retry_timeout
                .is_some_and(|max| rejected_for > max)
            {
                let text = format!("{} serves the topic and cannot be reached", route.broker);
                self.fail_permanently(ctx, handle, ClientError::local(text));
            }
        }
    }

    /// Whether another producer or consumer uses this connection.
    fn is_connection_shared(&self, handle: Handle) -> bool {
        self.lifecycles().any(|(other, lifecycle)| {
            other != handle && !matches!(lifecycle.stage, Stage::Scheduled(_) | Stage::LookingUp(_))
        })
    }

    fn switch_broker(&mut self, ctx: &mut Context<'_>, route: Route) {
        self.disconnect(ctx, format!("the topic is served by {}", route.broker));
        self.connection.route = Some(route);
    }
}

fn other_broker_error(broker: &str) -> String {
    format!("The topic is served by {broker}, but this client connects to only one broker")
}
