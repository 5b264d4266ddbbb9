//! `Debug` for the messages that carry credentials, which it omits.

use crate::proto::{AuthData, CommandConnect};
use std::fmt;

impl fmt::Debug for CommandConnect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommandConnect")
            .field("client_version", &self.client_version)
            .field("protocol_version", &self.protocol_version)
            .field("auth_method_name", &self.auth_method_name)
            .field("proxy_to_broker_url", &self.proxy_to_broker_url)
            .field("original_principal", &self.original_principal)
            .field("original_auth_method", &self.original_auth_method)
            .field("feature_flags", &self.feature_flags)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for AuthData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthData")
            .field("auth_method_name", &self.auth_method_name)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
