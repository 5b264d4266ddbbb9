//! Checks the credentials that a session asks about. The check belongs to its connection and ends
//! with it.

use crate::context::BrokerContext;
use hulse_model::WallTime;
use hulse_session::{Authenticated, AuthenticationRequest};
use std::pin::Pin;
use std::sync::Arc;

pub type Outcome = Result<Authenticated, &'static str>;

/// A check in progress.
pub type Check = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// `certificate_name` is the common name of the peer's verified certificate.
pub fn start(
    broker: &Arc<BrokerContext>,
    request: AuthenticationRequest,
    certificate_name: Option<&str>,
) -> Check {
    let broker = Arc::clone(broker);
    let certificate_name = certificate_name
        .filter(|_| !request.is_original)
        .map(str::to_owned);
    Box::pin(async move {
        let authenticator = broker
            .authenticator
            .as_ref()
            .ok_or("no provider is configured")?;
        let identity = authenticator
            .authenticate(&request.method, &request.data, certificate_name.as_deref())
            .await
            .map_err(|rejection| rejection.text())?;
        Ok(Authenticated {
            role: identity.role,
            expires_at: identity.expires_at_ms.map(WallTime),
        })
    })
}

/// Waits for the check, or forever if there is none. Cancel safe.
pub async fn finish(check: &mut Option<Check>) -> Outcome {
    let Some(running) = check else {
        return std::future::pending().await;
    };
    let outcome = running.await;
    *check = None;
    outcome
}
