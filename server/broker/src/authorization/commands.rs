//! The access that each command of the binary protocol, and each dead letter, requires.

use super::{Access, AuthorizationService, Denial, Subscriptions};
use hulse_events::{BrokerError, DeadLetterRequest, ErrorCode};
use hulse_model::{NamespaceName, TopicName};
use hulse_session::authorization::authorize_dead_letter_target;
use hulse_session::{Action, AuthorizationProvider, Principal, Resource};

impl AuthorizationProvider for AuthorizationService {
    fn authorize(
        &self,
        principal: &Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), BrokerError> {
        use Action::*;
        if !self.settings.is_enabled {
            return match action {
                // As in Pulsar, there is no superuser then, but transactions still have owners.
                UseAnyTransaction => Err(Denial::Forbidden(String::new()).into()),
                _ => Ok(()),
            };
        }
        let namespace;
        let access = match (action, resource) {
            (Connect, _) => return Ok(self.check_connect(principal)?),
            // These use a producer or consumer of this connection. It was authorized when it was
            // opened, and is closed if its permission is revoked.
            (Send | CloseProducer | Flow | Acknowledge | Redeliver | CloseConsumer, _)
            | (Unsubscribe | Seek | ReadLastMessageId | ReadConsumerStats, _) => return Ok(()),
            // The session checks the topics of a transaction, and refuses scalable topics.
            (Transact | UseScalableTopics, _) => return Ok(()),
            (FindPartitions | Lookup | ReadSchema, Resource::Topic(topic)) => Access::Lookup(topic),
            (OpenProducer | WriteSchema, Resource::Topic(topic)) => Access::Produce(topic),
            (Subscribe, Resource::Subscription(topic, name)) => {
                Access::Consume(topic, Subscriptions::One(name))
            }
            (WriteMarkers, Resource::Topic(topic)) => Access::Consume(topic, Subscriptions::All),
            (ListTopics, Resource::Namespace(name)) => {
                let invalid =
                    |error| BrokerError::new(ErrorCode::InvalidTopicName, format!("{error}"));
                namespace = NamespaceName::parse(name).map_err(invalid)?;
                Access::ListTopics(&namespace)
            }
            // `ForwardDeadLetters`, `Impersonate`, `UseAnyTransaction`, and any action that has no rule above.
            _ => Access::Superuser,
        };
        Ok(self.check(principal, access)?)
    }
}

impl AuthorizationService {
    fn check_connect(&self, principal: &Principal) -> Result<(), Denial> {
        match self.roles_of(principal)? {
            (role, Some(original)) if role == original => {
                let reason = "only a role in proxyRoles may name an original principal";
                Err(Denial::Forbidden(reason.to_owned()).of(principal))
            }
            _ => Ok(()),
        }
    }

    /// Checks a dead letter of `topic` against the current permissions of the role that set the
    /// policy. A policy that was set without authentication works only within its tenant.
    pub(crate) fn authorize_dead_letter(
        &self,
        topic: &TopicName,
        request: &DeadLetterRequest,
    ) -> Result<(), String> {
        let target = &request.target;
        match &request.role {
            _ if !self.settings.is_enabled => Ok(()),
            Some(role) => {
                let principal = Principal::Role(role.clone());
                let subscription = request.initial_subscription.as_deref();
                // Otherwise the policy would keep passing messages to a role that may not read them.
                let source = Resource::Subscription(topic, &request.subscription);
                self.authorize(&principal, Action::Subscribe, source)
                    .and_then(|()| {
                        authorize_dead_letter_target(self, &principal, target, subscription)
                    })
                    .map_err(|error| error.message)
            }
            None if target.namespace().tenant() == topic.namespace().tenant() => Ok(()),
            None => Err(format!(
                "the dead-letter policy was set without authentication and names another tenant; \
                 set it again with a role that may produce to {target}"
            )),
        }
    }
}

impl From<Denial> for BrokerError {
    fn from(denial: Denial) -> BrokerError {
        match denial {
            Denial::Forbidden(reason) => BrokerError::new(ErrorCode::AuthorizationError, reason),
            // Clients do not retry after an AuthorizationError.
            Denial::Unavailable(reason) => BrokerError::new(ErrorCode::ServiceNotReady, reason),
        }
    }
}
