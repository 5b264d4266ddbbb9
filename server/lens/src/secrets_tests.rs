use crate::secrets::{hide, hide_unread};
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::encode_command;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    AuthData, BaseCommand, CommandAuthResponse, CommandConnect, CommandFlow,
};
use hulse_transcript::{Endpoint, print_command};

fn hidden(body: Cmd) -> String {
    let mut command = BaseCommand::new(body);
    hide(&mut command);
    print_command(&command)
}

#[test]
fn no_credential_is_written_down() {
    let secret = || Some(Bytes::from_static(b"secret"));
    let connect = CommandConnect {
        auth_method_name: Some("token".to_owned()),
        auth_data: secret(),
        original_auth_data: Some("secret".to_owned()),
        ..CommandConnect::default()
    };
    let response = CommandAuthResponse {
        response: Some(AuthData {
            auth_data: secret(),
            ..AuthData::default()
        }),
        ..CommandAuthResponse::default()
    };
    for text in [
        hidden(Cmd::Connect(connect)),
        hidden(Cmd::AuthResponse(response)),
    ] {
        assert!(!text.contains("secret"), "{text}");
        assert!(text.contains("(hidden)"), "{text}");
    }
}

#[test]
fn absent_credentials_stay_absent() {
    assert_eq!(hidden(Cmd::Connect(CommandConnect::default())), "CONNECT");
}

#[test]
fn of_what_is_no_frame_only_the_length_is_written_down_if_it_can_hold_a_credential() {
    let encoded = |body| {
        let mut bytes = BytesMut::new();
        encode_command(&BaseCommand::new(body), &mut bytes);
        bytes.freeze()
    };
    let secret = || Some(Bytes::from_static(b"secret"));
    let connect = encoded(Cmd::Connect(CommandConnect {
        client_version: Some("v".to_owned()),
        auth_data: secret(),
        ..CommandConnect::default()
    }));
    let response = encoded(Cmd::AuthResponse(CommandAuthResponse {
        response: Some(AuthData {
            auth_data: secret(),
            ..AuthData::default()
        }),
        ..CommandAuthResponse::default()
    }));
    let web = Bytes::from_static(b"GET / HTTP/1.1\r\nAuthorization: Bearer secret\r\n\r\n");
    let cut_off = connect.slice(..connect.len() - 1);
    for said in [connect, cut_off, response, web.clone()] {
        let hidden = hide_unread(Endpoint::Client, &said);
        assert_eq!(hidden, vec![0; said.len()], "{said:?}");
    }
    let flow = encoded(Cmd::Flow(CommandFlow {
        consumer_id: Some(1),
        message_permits: Some(2),
    }));
    assert_eq!(hide_unread(Endpoint::Client, &flow), flow);
    assert_eq!(hide_unread(Endpoint::Broker, &web), web);
}
