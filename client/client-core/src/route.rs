//! The way to the broker that serves a topic, for a client that has one connection: first it tries where it is, for a
//! broker may call itself by another name than the application does; then it goes where it was sent, if nothing that is
//! open keeps it.

use crate::client::{Client, Turn};
use crate::face::ClientError;
use crate::opening::Stage;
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
    pub fn of(response: &CommandLookupTopicResponse) -> Option<Route> {
        let (_, address) = response.broker_service_url().split_once("://")?;
        Some(Route {
            broker: address.trim_end_matches('/').to_owned(),
            through_proxy: response.proxy_through_service_url(),
        })
    }

    /// What CONNECT has to say.
    pub fn named_to_proxy(&self) -> Option<&str> {
        self.through_proxy.then_some(self.broker.as_str())
    }
}

impl Client {
    /// `host:port` of the broker that the next connection is for; `None`: the one that the application knows.
    pub fn sent_to(&self) -> Option<&str> {
        let route = self.connection.route.as_ref()?;
        (!route.through_proxy).then_some(route.broker.as_str())
    }

    /// Whether the connection was given up for a better one.
    pub fn is_on_its_way(&self) -> bool {
        self.connection.route.is_some() && !self.connection.is_up()
    }

    /// A proxy serves no topics itself and hangs up on who asks it to: whom it is to be told next time.
    pub(crate) fn behind_proxy(&self) -> Option<Route> {
        let here = self.connection.route.as_ref();
        self.openings().find_map(|(_, opening)| {
            let route = opening.route.as_ref()?;
            let is_refused = matches!(opening.stage, Stage::Opening(_)) && route.through_proxy;
            (is_refused && here != Some(route)).then(|| route.clone())
        })
    }

    /// A topic was refused here: goes to the broker that was named for it. The error, if that is no way.
    pub(crate) fn follows(
        &mut self,
        turn: &mut Turn<'_>,
        handle: Handle,
        error: ClientError,
    ) -> Option<ClientError> {
        let route = self
            .opening(handle)
            .and_then(|opening| opening.route.take());
        let here = self.connection.route.as_ref();
        let is_elsewhere = |route: &Route| here.is_none_or(|here| here.broker != route.broker);
        let Some(route) = route.filter(is_elsewhere) else {
            return Some(error);
        };
        if error.code != Some(ServerError::ServiceNotReady)
            || self.connection.unreached.take().as_ref() == Some(&route)
        {
            return Some(error);
        }
        if self.is_tied(handle) {
            let message = format!("{error}. {}", elsewhere(&route.broker));
            return Some(ClientError { message, ..error });
        }
        self.go(turn, route);
        None
    }

    /// Another broker knows where the topic is, or will have it: it is asked.
    pub(crate) fn redirected(
        &mut self,
        turn: &mut Turn<'_>,
        handle: Handle,
        response: &CommandLookupTopicResponse,
    ) {
        let may_go = self.settings.follows_topics && !self.is_tied(handle);
        let route = Route::of(response).filter(|_| may_go);
        match (route, self.opening(handle)) {
            (Some(route), Some(opening)) if opening.redirects.0 < REDIRECTS_MAX => {
                opening.redirects = (opening.redirects.0 + 1, response.authoritative());
                self.go(turn, route);
            }
            _ => {
                let text = elsewhere(response.broker_service_url());
                self.given_up(turn, handle, ClientError::here(text));
            }
        }
    }

    /// The broker that was named cannot be reached, though a proxy may answer each time: for those that were never open that
    /// is a refusal.
    pub(crate) fn unreachable(&mut self, turn: &mut Turn<'_>, route: &Route) {
        let now = turn.now.moment;
        let new = self.openings().filter(|(_, opening)| !opening.was_open);
        let new: Vec<Handle> = new.map(|(handle, _)| handle).collect();
        for handle in new {
            let Some(opening) = self.opening(handle) else {
                continue;
            };
            let refused_for = now.since(*opening.refused_since.get_or_insert(now));
            if self
                .settings
                .refusals_max
                .is_some_and(|most| refused_for > most)
            {
                let text = format!("{} serves the topic and cannot be reached", route.broker);
                self.given_up(turn, handle, ClientError::here(text));
            }
        }
    }

    /// Whether others need this connection.
    fn is_tied(&self, handle: Handle) -> bool {
        self.openings().any(|(other, opening)| {
            other != handle && !matches!(opening.stage, Stage::Due(_) | Stage::Finding(_))
        })
    }

    fn go(&mut self, turn: &mut Turn<'_>, route: Route) {
        self.hang_up(turn, format!("the topic is served by {}", route.broker));
        self.connection.route = Some(route);
    }
}

/// What is said of a topic that cannot be reached from here.
fn elsewhere(broker: &str) -> String {
    format!("The topic is served by {broker}, and this client stays with one broker")
}
