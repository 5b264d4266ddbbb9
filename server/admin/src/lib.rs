//! The HTTP server: Pulsar's admin REST API, topic lookup, metrics and the health check.
//!
//! | module | job |
//! | --- | --- |
//! | `rest` | one file per REST resource: its routes, bodies and handlers |
//! | `http` | connections, routing, extractors, responses and errors |
//! | [`authorization`], `ownership` | the two checks that every request passes |
//! | `facade` | the handlers' only access to topics, shards, metadata and other brokers |
//! | `workflows` | topic deletion and partition expansion, which resume after a crash |
//! | `policies`, `stats`, `metrics` | Pulsar's formats and rules |
//! | `problems` | what the health check and `hulse cluster status` report |
//! | [`overview`] | the tables of `hulse top` and the console, and the history of its charts |

pub mod authorization;
mod facade;
mod http;
mod metrics;
pub mod overview;
mod ownership;
mod policies;
mod problems;
mod rest;
mod self_check;
mod stats;
mod warnings;
mod workflows;

use authorization::Authorizer;
use facade::BrokerFacade;
use http::limiter::RoleLimiter;
use http::shares::Shares;
use hulse_broker::handle::{BrokerHandle, Port};
use hulse_gateway::Gateway;
use metrics::MetricsManager;
use ownership::Ownership;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use workflows::Workflows;

pub use http::shares::budgets;
pub use http::target::Target;
pub use policies::catalog;
pub use policies::has_effect;
pub use rest::ephemeral::Ephemeral;

/// How long startup waits for interrupted topic operations to complete.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// State shared by the handlers. Cheap to clone.
#[derive(Clone)]
struct Api {
    broker: BrokerFacade,
    gateway: Arc<Gateway>,
    workflows: Arc<Workflows>,
    metrics: Arc<MetricsManager>,
    shares: Arc<Shares>,
    overview_limiter: Arc<RoleLimiter>,
    bodies: Arc<http::bodies::Bodies>,
    authorizer: Arc<dyn Authorizer>,
    ownership: Arc<dyn Ownership>,
    ephemeral: Option<Arc<dyn Ephemeral>>,
}

/// Resumes interrupted admin operations, then serves HTTP in the background until the broker stops.
pub async fn start(broker: BrokerHandle, listener: Vec<Port>) {
    let authorizer = Arc::clone(&broker.context.authorization);
    start_api(broker, listener, authorizer, None, None).await;
}

/// Like [`start`], with the routes under `/hulse/test`.
pub async fn start_ephemeral(
    broker: BrokerHandle,
    listener: Vec<Port>,
    ephemeral: Arc<dyn Ephemeral>,
) {
    let authorizer = Arc::clone(&broker.context.authorization);
    let api = start_api(
        broker,
        listener,
        authorizer,
        None,
        Some(Arc::clone(&ephemeral)),
    )
    .await;
    tokio::spawn(rest::ephemeral::finish_restart(ephemeral, api.broker));
}

/// `ownership` replaces the lookup of owners in tests.
async fn start_api(
    broker: BrokerHandle,
    listener: Vec<Port>,
    authorizer: Arc<dyn Authorizer>,
    ownership: Option<Arc<dyn Ownership>>,
    ephemeral: Option<Arc<dyn Ephemeral>>,
) -> Api {
    let (stage, inactive) = (broker.stage.clone(), broker.context.inactive_topics.take());
    let gateway = Gateway::new(Arc::clone(&broker.context), stage.clone());
    let broker = BrokerFacade::new(broker);
    let api = Api {
        gateway,
        workflows: Arc::new(Workflows::new(broker.clone())),
        ownership: ownership.unwrap_or_else(|| Arc::new(broker.clone())),
        shares: Arc::new(Shares::new(&broker.settings().http)),
        broker,
        metrics: Arc::default(),
        overview_limiter: Arc::new(RoleLimiter::new(
            rest::overview::REQUESTS_PER_ROLE_MAX,
            "reading the overview",
        )),
        bodies: Arc::default(),
        authorizer,
        ephemeral,
    };
    let workflows = Arc::clone(&api.workflows);
    api.broker.share_non_persistent_topics();
    if api.broker.cluster().is_none() {
        let recovery = tokio::spawn(async move { workflows.resume_interrupted().await });
        // Clients of these topics would be refused. After the timeout, recovery goes on in the background.
        drop(timeout(RECOVERY_TIMEOUT, recovery).await);
    } else {
        tokio::spawn(problems::report_continuously(api.broker.clone()));
    }
    let workflows = Arc::clone(&api.workflows);
    tokio::spawn(async move { workflows.resume_continuously().await });
    let workflows = Arc::clone(&api.workflows);
    tokio::spawn(async move { workflows.reopen_continuously().await });
    if let Some(topics) = inactive {
        let workflows = Arc::clone(&api.workflows);
        tokio::spawn(async move { workflows.delete_reported(topics).await });
    }
    let workflows = Arc::clone(&api.workflows);
    tokio::spawn(async move { workflows.delete_inactive_continuously().await });
    tokio::spawn(overview::history::record_continuously(api.broker.clone()));
    let served = api.clone();
    // The router takes a few milliseconds, for which clients of the binary protocol need not wait.
    tokio::spawn(async move {
        let router = http::router::build(rest::routes(), &served);
        http::server::serve(router, served.broker, listener, stage).await;
    });
    api
}

#[cfg(test)]
mod tests;
