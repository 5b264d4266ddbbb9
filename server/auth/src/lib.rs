//! Authentication providers under Pulsar's class names: tokens, OpenID Connect, TLS certificates
//! and passwords. Start with [`Authenticator`]. [`keys`] and [`jwt`] also serve `hulse tokens`.
//!
//! No error or log line of this crate contains a credential or a key.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used))]

#[doc(hidden)]
pub mod fuzz;
pub mod jwt;
pub mod keys;
#[cfg(feature = "test-issuer")]
pub mod test_issuer;

mod authenticator;
mod basic;
mod http;
mod metrics;
mod openid;
mod outcome;
mod settings;
mod token;

pub use authenticator::Authenticator;
pub use http::{HttpCredentials, TOKEN_PARAMETER};
pub use outcome::{Identity, Rejection, SetupError};
pub use settings::{AuthenticationSettings, KubernetesDiscovery, OpenIdSettings, TokenSettings};
