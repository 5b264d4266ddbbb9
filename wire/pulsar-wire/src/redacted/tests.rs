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
