//! The REST resources. Each file starts with its routes: method, path, permission, the broker that
//! it runs on, and the handler. `docs/reference/status/routes.tsv` is tested against these declarations.

mod anti_affinity;
mod backlog_analysis;
mod bookie_affinity;
mod bookies;
mod broker_stats;
mod brokers;
mod clusters;
mod compaction;
mod connect;
mod console;
mod dead_letters;
mod dynamic_configuration;
pub(crate) mod ephemeral;
mod failure_domains;
mod forwarded;
mod history;
mod isolation_policies;
mod lag;
mod lookup;
mod message_index;
pub(crate) mod messages;
pub(crate) mod metrics;
mod namespace_bundles;
mod namespace_policies;
mod namespace_properties;
mod namespace_subscriptions;
mod namespaces;
mod offload;
pub(crate) mod overview;
mod partitions;
mod peek;
mod permissions;
mod produce;
mod publish;
mod redrive_access;
mod resource_quotas;
mod schemas;
mod status;
mod subscription_control;
mod subscription_cursors;
mod subscriptions;
mod tenants;
mod topic_internal_info;
mod topic_maintenance;
mod topic_policies;
mod topic_properties;
mod topic_stats;
mod topics;
mod transactions;
mod warnings;
pub(crate) mod websocket;
mod why;

use crate::http::route::{Route, Routes};

/// Declares all routes.
pub fn routes() -> Vec<Route> {
    let mut routes = Routes::default();
    for declare in [
        anti_affinity::declare,
        backlog_analysis::declare,
        bookie_affinity::declare,
        bookies::declare,
        broker_stats::declare,
        brokers::declare,
        clusters::declare,
        compaction::declare,
        connect::declare,
        console::declare,
        dead_letters::declare,
        dynamic_configuration::declare,
        ephemeral::declare,
        failure_domains::declare,
        forwarded::declare,
        isolation_policies::declare,
        lag::declare,
        lookup::declare,
        message_index::declare,
        messages::declare,
        metrics::declare,
        namespace_bundles::declare,
        namespace_policies::declare,
        namespace_properties::declare,
        namespace_subscriptions::declare,
        namespaces::declare,
        offload::declare,
        overview::declare,
        history::declare,
        partitions::declare,
        peek::declare,
        permissions::declare,
        produce::declare,
        publish::declare,
        resource_quotas::declare,
        schemas::declare,
        status::declare,
        subscription_control::declare,
        subscription_cursors::declare,
        subscriptions::declare,
        tenants::declare,
        topic_internal_info::declare,
        topic_maintenance::declare,
        topic_policies::declare,
        topic_properties::declare,
        topic_stats::declare,
        topics::declare,
        transactions::declare,
        warnings::declare,
        websocket::declare,
        why::declare,
    ] {
        declare(&mut routes);
    }
    routes.into_vec()
}

/// What every resource needs to declare routes and write handlers.
mod prelude {
    pub(super) use crate::Api;
    pub(super) use crate::authorization::NamespaceOperation as NamespaceOp;
    pub(super) use crate::authorization::Permission::*;
    pub(super) use crate::authorization::TopicOperation as TopicOp;
    pub(super) use crate::facade::BrokerFacade;
    pub(super) use crate::facade::decode_stored;
    pub(super) use crate::http::caller::Caller;
    pub(super) use crate::http::error::{ApiError, ApiResult};
    pub(super) use crate::http::extract::*;
    pub(super) use crate::http::response::{Empty, JsonOrEmpty, Warned};
    pub(super) use crate::http::response_memory::ResponseMemory;
    pub(super) use crate::http::route::Routes;
    pub(super) use crate::http::target::Target;
    pub(super) use crate::ownership::RunsOn::*;
    pub(super) use axum::Json;
    pub(super) use axum::response::{IntoResponse, Response};
    pub(super) use serde::{Deserialize, Serialize};

    use axum::http::Method;

    pub(super) const GET: Method = Method::GET;
    pub(super) const PUT: Method = Method::PUT;
    pub(super) const POST: Method = Method::POST;
    pub(super) const DELETE: Method = Method::DELETE;

    pub(super) const NAMESPACE: &str = "/admin/v2/namespaces/{tenant}/{namespace}";
    pub(super) const TOPIC: &str = "/admin/v2/{domain}/{tenant}/{namespace}/{topic}";

    /// User-defined properties.
    pub(super) type Properties = std::collections::BTreeMap<String, String>;
}
