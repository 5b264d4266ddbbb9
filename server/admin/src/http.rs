//! The HTTP layer under the REST resources. A request passes `connections`, `request_log`, `server`
//! and `router` (fair shares, body limits, target, authorization, ownership) before its handler.

mod authentication;
pub(crate) mod bodies;
pub mod caller;
mod connections;
pub(crate) mod error;
pub(crate) mod extract;
pub(crate) mod fair_share;
pub(crate) mod header_case;
pub(crate) mod json;
pub(crate) mod limiter;
mod origin;
pub(crate) mod partitions_json;
pub(crate) mod redirect;
mod request_log;
pub(crate) mod response;
pub(crate) mod response_memory;
pub(crate) mod route;
pub(crate) mod router;
pub(crate) mod server;
pub(crate) mod shares;
mod slots;
pub(crate) mod streaming_body;
pub(crate) mod target;
mod transport;
pub mod upgrade;
