//! Finding the broker that serves a topic: PARTITIONED_METADATA, then LOOKUP.

use crate::client::connection::Connection;
use crate::client::context::Context;
use crate::client::interface::ClientError;
use crate::client::requests::{Handle, Request};
use crate::proto::base_command::Cmd;
use crate::proto::{
    CommandLookupTopic, CommandLookupTopicResponse, CommandPartitionedTopicMetadata,
    CommandPartitionedTopicMetadataResponse, command_lookup_topic_response,
    command_partitioned_topic_metadata_response,
};
use hulse_model::RequestId;

/// Maximum number of lookup redirects, as in the Java client.
const REDIRECTS_MAX: u32 = 20;

/// The broker returned by a lookup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    broker: String,
    /// The service URL is a proxy that forwards to the broker named in CONNECT.
    through_proxy: bool,
}

impl Route {
    /// The route to `url`, one of the response's. `None` if it is invalid.
    pub fn from_lookup(response: &CommandLookupTopicResponse, url: &str) -> Option<Route> {
        let (_, address) = url.split_once("://")?;
        Some(Route {
            broker: address.trim_end_matches('/').to_owned(),
            through_proxy: response.proxy_through_service_url(),
        })
    }

    /// The broker's `host:port`.
    pub fn broker(&self) -> &str {
        &self.broker
    }

    /// The value for `proxy_to_broker_url` in CONNECT, if the broker is reached through the proxy
    /// at the service URL.
    pub fn proxy_target(&self) -> Option<&str> {
        self.through_proxy.then_some(self.broker.as_str())
    }
}

/// The lookups of one producer or consumer. Each attempt may use a different connection.
#[derive(Debug)]
pub struct Lookup {
    handle: Handle,
    topic: String,
    pending: Option<RequestId>,
    /// Number of consecutive redirects.
    redirects: u32,
    /// Whether the last redirect was authoritative.
    authoritative: bool,
    route: Option<Route>,
}

/// The result of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupOutcome {
    /// The broker in [`Lookup::route`] serves the topic.
    Found,
    /// Start again on a connection to another broker.
    Redirect {
        /// The broker's URL as received.
        url: String,
        /// `None` if the URL is invalid or the redirect limit is reached.
        route: Option<Route>,
    },
    /// The topic has this many partitions, each of which needs its own lookup.
    Partitioned(u32),
    /// The broker responded with an error.
    Failed(ClientError),
}

impl Lookup {
    /// Creates an idle lookup, whose requests are registered as `Request::Lookup(handle)`.
    pub fn new(handle: Handle, topic: String) -> Lookup {
        Lookup {
            handle,
            topic,
            pending: None,
            redirects: 0,
            authoritative: false,
            route: None,
        }
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The broker that was last found, if its URL was valid.
    pub fn route(&self) -> Option<&Route> {
        self.route.as_ref()
    }

    /// Returns and forgets the broker that was last found.
    pub fn take_route(&mut self) -> Option<Route> {
        self.route.take()
    }

    /// Whether this is the request that the current attempt waits for.
    pub fn waits_for(&self, id: RequestId) -> bool {
        self.pending == Some(id)
    }

    /// Starts an attempt, which replaces any earlier one.
    pub fn start(&mut self, ctx: &mut Context<'_>, connection: &mut Connection) {
        self.pending = Some(connection.add_request(ctx, Request::Lookup(self.handle)));
        ctx.send(Cmd::PartitionMetadata(CommandPartitionedTopicMetadata {
            topic: Some(self.topic.clone()),
            request_id: self.pending,
            ..Default::default()
        }));
    }

    /// Sends LOOKUP unless the response ends the attempt. Ignores a stale response.
    pub fn handle_partition_metadata(
        &mut self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        response: &CommandPartitionedTopicMetadataResponse,
    ) -> Option<LookupOutcome> {
        self.pending.take_if(|id| *id == response.request_id())?;
        if response.response() == command_partitioned_topic_metadata_response::LookupType::Failed {
            let error =
                ClientError::from_broker(response.error.unwrap_or_default(), response.message());
            return Some(LookupOutcome::Failed(error));
        }
        if response.partitions() > 0 {
            return Some(LookupOutcome::Partitioned(response.partitions()));
        }
        self.start_without_metadata(ctx, connection);
        None
    }

    /// Forgets the redirects and the broker of earlier attempts.
    pub fn reset(&mut self) {
        (self.redirects, self.authoritative, self.route) = (0, false, None);
    }

    /// Starts an attempt for a topic that is known to have no partitions, or continues one after a
    /// redirect.
    pub fn start_without_metadata(&mut self, ctx: &mut Context<'_>, connection: &mut Connection) {
        self.pending = Some(connection.add_request(ctx, Request::Lookup(self.handle)));
        ctx.send(Cmd::LookupTopic(CommandLookupTopic {
            topic: Some(self.topic.clone()),
            request_id: self.pending,
            authoritative: self.authoritative.then_some(true),
            advertised_listener_name: connection.listener_name(),
            ..Default::default()
        }));
    }

    /// Ends the attempt. Ignores a stale response.
    pub fn handle_response(
        &mut self,
        response: &CommandLookupTopicResponse,
        use_tls: bool,
    ) -> Option<LookupOutcome> {
        use command_lookup_topic_response::LookupType;
        self.pending.take_if(|id| *id == response.request_id())?;
        let url = match use_tls {
            true => response.broker_service_url_tls(),
            false => response.broker_service_url(),
        };
        let route = Route::from_lookup(response, url);
        Some(match response.response() {
            LookupType::Failed => {
                let code = response.error.unwrap_or_default();
                LookupOutcome::Failed(ClientError::from_broker(code, response.message()))
            }
            LookupType::Redirect => {
                self.redirects = self.redirects.saturating_add(1);
                self.authoritative = response.authoritative();
                LookupOutcome::Redirect {
                    url: url.to_owned(),
                    route: route.filter(|_| self.redirects <= REDIRECTS_MAX),
                }
            }
            LookupType::Connect => {
                (self.redirects, self.authoritative, self.route) = (0, false, route);
                LookupOutcome::Found
            }
        })
    }
}
