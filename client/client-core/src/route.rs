//! The way to the broker that serves a topic, for a client that has one connection: first it tries where it is, for a
//! broker may call itself by another name than the application does; then it goes where it was sent, if nothing that is
//! open keeps it.

use crate::client::{Client, Context};
use crate::interface::ClientError;
use crate::lifecycle::Stage;
use crate::requests::Handle;
use hulse_pulsar_wire::proto::{CommandLookupTopicResponse, ServerError};

/// How often brokers may send a lookup on; Java's clients stop there, too.
const REDIRECTS_MAX: u32 = 20;

/// Whom the answer to a lookup names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// `host:port`.
    broker: String,
    /// The address that was called passes everything on, to a broker that is named in CONNECT.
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

    /// What CONNECT has to say.
    pub fn proxy_target(&self) -> Option<&str> {
        self.through_proxy.then_some(self.broker.as_str())
    }
}

impl Client {
    /// `host:port` of the broker that the next connection is for; `None`: the one that the application knows.
    pub fn target_broker(&self) -> Option<&str> {
        let route = self.connection.route.as_ref()?;
        (!route.through_proxy).then_some(route.broker.as_str())
    }

    /// Whether the connection was given up for a better one.
    pub fn is_switching_broker(&self) -> bool {
        self.connection.route.is_some() && !self.connection.is_up()
    }

    /// A proxy serves no topics itself and hangs up on who asks it to: whom it is to be told next time.
    pub(crate) fn next_proxy_route(&self) -> Option<Route> {
        let current = self.connection.route.as_ref();
        self.lifecycles().find_map(|(_, lifecycle)| {
            let route = lifecycle.route.as_ref()?;
            let is_rejected = matches!(lifecycle.stage, Stage::Opening(_)) && route.through_proxy;
            (is_rejected && current != Some(route)).then(|| route.clone())
        })
    }

    /// A topic was refused here: goes to the broker that was named for it. The error, if that is no way.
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

    /// Another broker knows where the topic is, or will have it: it is asked.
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

    /// The broker that was named cannot be reached, though a proxy may answer each time: for those that were never open that
    /// is a refusal.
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

    /// Whether others need this connection.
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

/// What is said of a topic that cannot be reached from here.
fn other_broker_error(broker: &str) -> String {
    format!("The topic is served by {broker}, and this client stays with one broker")
}
