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
mod tests {
    use crate::proto::base_command::Cmd;
    use crate::proto::{AuthData, CommandAuthResponse, CommandConnect};

    #[test]
    fn debug_output_omits_credentials() {
        let connect = Cmd::Connect(CommandConnect {
            auth_data: Some("canary".into()),
            original_auth_data: Some("canary".to_owned()),
            ..Default::default()
        });
        let response = Cmd::AuthResponse(CommandAuthResponse {
            response: Some(AuthData {
                auth_method_name: Some("token".to_owned()),
                auth_data: Some("canary".into()),
            }),
            ..Default::default()
        });
        let text = format!("{connect:?} {response:?}");
        assert!(text.contains("token") && !text.contains("canary"), "{text}");
    }
}
