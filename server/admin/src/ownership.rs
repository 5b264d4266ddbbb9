//! Which broker must handle a route, and the lookup of that broker.

use hulse_model::{NamespaceName, TopicName};
use std::pin::Pin;

/// The broker that must handle a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunsOn {
    /// The broker that received the request.
    AnyBroker,
    /// The owner of the topic in the path.
    TopicOwner,
    /// The owner of the bundle in the path.
    BundleOwner,
}

/// Something that one broker owns.
#[derive(Clone, Copy, Debug)]
pub enum ServiceUnit<'a> {
    /// A topic, owned through its bundle.
    Topic(&'a TopicName),
    /// A bundle of a namespace, by its range.
    Bundle(&'a NamespaceName, &'a str),
}

/// The owner of a service unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This broker handles the request.
    Local,
    /// The request is redirected (307) to the broker with this HTTP URL.
    Remote(String),
}

/// The result of an owner lookup. An error is the reason of a 503.
pub type OwnerLookup<'a> = Pin<Box<dyn Future<Output = Result<Owner, String>> + Send + 'a>>;

/// Finds the owner for every route that needs one, before its handler runs.
pub trait Ownership: Send + Sync {
    /// Looks up the owner of a topic or bundle.
    fn owner_of<'a>(&'a self, unit: ServiceUnit<'a>) -> OwnerLookup<'a>;
}

/// A standalone broker owns every bundle.
pub struct Standalone;

impl Ownership for Standalone {
    fn owner_of<'a>(&'a self, _: ServiceUnit<'a>) -> OwnerLookup<'a> {
        Box::pin(async { Ok(Owner::Local) })
    }
}
