//! Pulsar's routes that are not implemented but share a path with one that is. Undeclared, they
//! would be reported as a wrong method.

use super::prelude::*;
use crate::http::router::not_served;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2")
        .route(POST, "/brokers/shutdown", Superuser, AnyBroker, not_served);
}
