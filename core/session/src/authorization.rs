//! Authorization of client commands.

use hulse_events::BrokerError;
use hulse_events::dead_letter::{
    DEAD_LETTER_DELIVERIES, DEAD_LETTER_ROLE, DEAD_LETTER_SUBSCRIPTION, DEAD_LETTER_TOPIC,
    default_dead_letter_topic,
};
use hulse_model::TopicName;
use std::fmt;

/// The `original_auth_method` by which another broker's gateway asks to be treated as its caller,
/// `original_principal`. If the caller came through a proxy, `original_auth_data` is the proxy's role.
pub const GATEWAY_METHOD: &str = "hulse-gateway";

/// A client's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// An unauthenticated connection.
    Anonymous,
    /// A role assigned by an authentication provider.
    Role(String),
    /// A role that says it acts for another. The authorization provider decides whether it may.
    Proxied {
        /// The authenticated role.
        proxy: String,
        /// The original principal.
        original: String,
    },
}

impl Principal {
    /// The authenticated role.
    #[must_use]
    pub fn role(&self) -> Option<&str> {
        match self {
            Principal::Anonymous => None,
            Principal::Role(role) | Principal::Proxied { proxy: role, .. } => Some(role),
        }
    }
}

/// Quotes and escapes the roles, so that they are safe in a log line.
impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Principal::Anonymous => formatter.write_str("an unauthenticated client"),
            Principal::Role(role) => write!(formatter, "role {role:?}"),
            Principal::Proxied { proxy, original } => {
                write!(formatter, "role {original:?} through proxy role {proxy:?}")
            }
        }
    }
}

/// The action to authorize. Actions follow commands; one permission may cover several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "the variants are named after protocol commands"
)]
pub enum Action {
    Connect,
    /// Connect with the identity of a caller that this peer has authenticated.
    Impersonate,
    FindPartitions,
    Lookup,
    OpenProducer,
    /// Open a producer that is marked as another broker's dead-letter producer, and so is exempt
    /// from the schema check.
    ForwardDeadLetters,
    Send,
    /// Publish markers of replicated subscriptions, which can move any subscription of the topic.
    WriteMarkers,
    CloseProducer,
    Subscribe,
    Flow,
    Acknowledge,
    Redeliver,
    CloseConsumer,
    Unsubscribe,
    Seek,
    ReadLastMessageId,
    ReadConsumerStats,
    ListTopics,
    ReadSchema,
    WriteSchema,
    Transact,
    /// Use a transaction that another role has opened.
    UseAnyTransaction,
    UseScalableTopics,
}

/// The target of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The broker as a whole.
    Broker,
    /// A namespace, as the client wrote it.
    Namespace(&'a str),
    /// A topic.
    Topic(&'a TopicName),
    /// A subscription of a topic.
    Subscription(&'a TopicName, &'a str),
}

/// Authorizes actions. Called synchronously by the session, so it must not block.
pub trait AuthorizationProvider: Send + Sync {
    /// Checks whether `principal` may perform `action` on `resource`. An error is sent to the
    /// client in the command's response.
    fn authorize(
        &self,
        principal: &Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), BrokerError>;
}

/// Allows everything, like Pulsar with authorization disabled (its default).
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl AuthorizationProvider for AllowAll {
    fn authorize(&self, _: &Principal, _: Action, _: Resource<'_>) -> Result<(), BrokerError> {
        Ok(())
    }
}

/// Checks that `principal` could itself do what the broker does for a dead-letter policy.
pub fn authorize_dead_letter_target(
    provider: &dyn AuthorizationProvider,
    principal: &Principal,
    target: &TopicName,
    initial_subscription: Option<&str>,
) -> Result<(), BrokerError> {
    provider.authorize(principal, Action::OpenProducer, Resource::Topic(target))?;
    initial_subscription.map_or(Ok(()), |name| {
        let resource = Resource::Subscription(target, name);
        provider.authorize(principal, Action::Subscribe, resource)
    })
}

/// Checks the dead-letter policy in a subscription's new properties, if they have one, and records
/// the role in them. The policy outlives the request, so the role is checked again for each dead
/// letter.
pub fn authorize_dead_letter_policy(
    provider: &dyn AuthorizationProvider,
    principal: &Principal,
    (topic, subscription): (&TopicName, &str),
    properties: &mut Vec<(String, String)>,
) -> Result<(), BrokerError> {
    // Of a repeated key the last value is stored.
    let get = |name: &str| {
        let found = properties.iter().rev().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    };
    let target = match (get(DEAD_LETTER_TOPIC), get(DEAD_LETTER_DELIVERIES)) {
        (Some(name), _) => TopicName::parse(name),
        (None, Some(_)) => default_dead_letter_topic(topic, subscription),
        (None, None) => return Ok(()),
    };
    // The topic refuses an invalid target.
    if let Ok(target) = target {
        authorize_dead_letter_target(provider, principal, &target, get(DEAD_LETTER_SUBSCRIPTION))?;
    }
    if let Principal::Role(role) | Principal::Proxied { original: role, .. } = principal {
        properties.retain(|(key, _)| key != DEAD_LETTER_ROLE);
        properties.push((DEAD_LETTER_ROLE.to_owned(), role.clone()));
    }
    Ok(())
}
