//! Which broker must handle a route, and the lookup of that broker.

use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use hulse_broker::handle::{Assign, ClusterError, Route, Target, Urls};
use hulse_model::{NamespaceName, TopicName};
use std::pin::Pin;

/// The broker that must handle a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunsOn {
    /// The broker that received the request.
    AnyBroker,
    /// Any broker of the cluster that serves the topic in the path.
    ServingCluster,
    /// The owner of the topic in the path, or like `ServingCluster` if the request asks to be forwarded.
    /// The handler must reach the topic only through methods of the facade that forward.
    TopicOwner,
    /// The owner of the bundle in the path.
    BundleOwner,
}

/// Something that one broker owns.
#[derive(Clone, Copy, Debug)]
pub enum ServiceUnit<'a> {
    /// A topic, owned through its bundle.
    Topic(&'a TopicName),
    /// The cluster that serves a topic.
    ClusterOf(&'a TopicName),
    /// A bundle of a namespace, by its range.
    Bundle(&'a NamespaceName, &'a str),
}

/// The owner of a service unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This broker handles the request.
    Local,
    /// The request is redirected (307).
    Remote {
        /// The HTTP and HTTPS URLs of the owner, of the broker that assigns one, or of a peer cluster.
        urls: Urls,
        /// Tells that broker to acquire the bundle.
        authoritative: bool,
    },
}

impl Owner {
    /// Where a lookup's result sends an HTTP request.
    pub fn of(route: Route) -> Owner {
        let (broker, authoritative) = match route {
            Route::Local | Route::Unowned => return Owner::Local,
            Route::Owner(broker) | Route::PeerCluster(broker) => (broker, false),
            Route::Redirect {
                broker,
                authoritative,
            } => (broker, authoritative),
        };
        let urls = Urls::web_of(&broker);
        Owner::Remote {
            urls,
            authoritative,
        }
    }
}

/// The result of an owner lookup.
pub type OwnerLookup<'a> = Pin<Box<dyn Future<Output = ApiResult<Owner>> + Send + 'a>>;

/// Finds the owner for every route that needs one, before its handler runs.
pub trait Ownership: Send + Sync {
    /// Looks up the owner. `authoritative` is the request's query parameter.
    fn owner_of<'a>(&'a self, unit: ServiceUnit<'a>, authoritative: bool) -> OwnerLookup<'a>;
}

impl Ownership for BrokerFacade {
    fn owner_of<'a>(&'a self, unit: ServiceUnit<'a>, authoritative: bool) -> OwnerLookup<'a> {
        Box::pin(async move {
            let Some(cluster) = self.cluster() else {
                return Ok(Owner::Local);
            };
            let route = match unit {
                ServiceUnit::Topic(topic) => {
                    self.route(Target::Topic(topic.clone()), authoritative)
                        .await
                }
                ServiceUnit::ClusterOf(topic) => {
                    let route = cluster
                        .lookup(Target::Topic(topic.clone()), Assign::No)
                        .await;
                    route.map(|route| match route {
                        Route::PeerCluster(_) => route,
                        _ => Route::Local,
                    })
                }
                ServiceUnit::Bundle(namespace, range) => {
                    let bundle = self.bundle(namespace, range).await?;
                    self.route(Target::Bundle(bundle), authoritative).await
                }
            };
            match route {
                // Pulsar's answer for a missing namespace differs by route, so the handler gives it.
                Err(ClusterError::NotFound(_)) => Ok(Owner::Local),
                route => Ok(Owner::of(route?)),
            }
        })
    }
}
