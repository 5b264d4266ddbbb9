use crate::secrets::{redact, redact_undecoded};
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::encode_command;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    AuthData, BaseCommand, CommandAuthResponse, CommandConnect, CommandFlow,
};
use hulse_transcript::{Endpoint, print_command};

fn redacted(body: Cmd) -> String {
    let mut command = BaseCommand::new(body);
    redact(&mut command);
    print_command(&command)
}

#[test]
fn credentials_are_redacted() {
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
        redacted(Cmd::Connect(connect)),
        redacted(Cmd::AuthResponse(response)),
    ] {
        assert!(!text.contains("secret"), "{text}");
        assert!(text.contains("(hidden)"), "{text}");
    }
}

#[test]
fn absent_credentials_stay_absent() {
    assert_eq!(redacted(Cmd::Connect(CommandConnect::default())), "CONNECT");
}

#[test]
fn undecodable_bytes_that_may_hold_credentials_are_zeroed() {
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
    for sent in [connect, cut_off, response, web.clone()] {
        let redacted = redact_undecoded(Endpoint::Client, &sent);
        assert_eq!(redacted, vec![0; sent.len()], "{sent:?}");
    }
    let flow = encoded(Cmd::Flow(CommandFlow {
        consumer_id: Some(1),
        message_permits: Some(2),
    }));
    assert_eq!(redact_undecoded(Endpoint::Client, &flow), flow);
    assert_eq!(redact_undecoded(Endpoint::Broker, &web), web);
}
