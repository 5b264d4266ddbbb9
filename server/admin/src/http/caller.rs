//! The authenticated caller, for the checks that depend on a request's query or body.

use super::authentication::Expiry;
use super::connections::ActiveRequests;
use super::error::{ApiError, ApiResult};
use crate::Api;
use crate::authorization::to_error;
use crate::facade::BrokerFacade;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::Extensions;
use axum::http::request::Parts;
use hulse_broker::authorization::Access;
use hulse_model::TopicName;
use hulse_session::authorization::authorize_dead_letter_policy;
use hulse_session::{Action, AuthorizationProvider, Principal, Resource};

/// The sender of a request.
pub struct Caller {
    principal: Principal,
    broker: BrokerFacade,
}

/// The identity that authentication has attached to a request.
pub(super) fn principal_of(extensions: &Extensions) -> Principal {
    extensions.get().cloned().unwrap_or(Principal::Anonymous)
}

pub fn connection_of(extensions: &Extensions) -> ApiResult<&ActiveRequests> {
    let connection = extensions.get().map(|ConnectInfo(connection)| connection);
    connection.ok_or_else(|| ApiError::new(500, "the request has no connection"))
}

impl FromRequestParts<Api> for hulse_gateway::Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> ApiResult<Self> {
        Ok(hulse_gateway::Caller {
            principal: principal_of(&parts.extensions),
            expires_at: parts.extensions.get().and_then(|Expiry(at)| *at),
            peer: connection_of(&parts.extensions)?.peer(),
        })
    }
}

impl FromRequestParts<Api> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> ApiResult<Caller> {
        Ok(Caller {
            principal: principal_of(&parts.extensions),
            broker: api.broker.clone(),
        })
    }
}

impl Caller {
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Completes the check of `Permission::AdminOfNamedTenant`.
    pub fn require_admin_of(&self, tenant: &str) -> ApiResult<()> {
        let access = Access::TenantAdmin(tenant);
        let checked = self.broker.authorization().check(&self.principal, access);
        checked.map_err(|denial| to_error(denial, 401))
    }

    /// The role on whose behalf the broker acts, if the caller was authenticated.
    pub fn role(&self) -> Option<String> {
        match &self.principal {
            Principal::Role(role) | Principal::Proxied { original: role, .. } => Some(role.clone()),
            Principal::Anonymous => None,
        }
    }

    /// Checks that the caller may consume from a dead-letter topic and from the subscription of `topic`.
    pub fn authorize_dead_letters(
        &self,
        from: &TopicName,
        topic: &TopicName,
        subscription: &str,
    ) -> ApiResult<()> {
        for consumed in [from, topic] {
            self.broker.authorization().authorize(
                &self.principal,
                Action::Subscribe,
                Resource::Subscription(consumed, subscription),
            )?;
        }
        Ok(())
    }

    /// Checks the same, and that the caller may produce to `topic`.
    pub fn authorize_redrive(
        &self,
        from: &TopicName,
        topic: &TopicName,
        subscription: &str,
    ) -> ApiResult<()> {
        self.authorize_dead_letters(from, topic, subscription)?;
        let provider = self.broker.authorization();
        Ok(provider.authorize(
            &self.principal,
            Action::OpenProducer,
            Resource::Topic(topic),
        )?)
    }

    /// Checks the dead-letter policy in a subscription's new properties, and records the role.
    pub fn authorize_dead_letter_policy(
        &self,
        topic: &TopicName,
        subscription: &str,
        properties: &mut Vec<(String, String)>,
    ) -> ApiResult<()> {
        let (provider, subscription) = (self.broker.authorization(), (topic, subscription));
        Ok(authorize_dead_letter_policy(
            provider,
            &self.principal,
            subscription,
            properties,
        )?)
    }
}
