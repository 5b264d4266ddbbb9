use crate::frames::{Chunk, FrameReader};
use crate::redirect::Lookups;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::encode_command;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_transcript::{parse_command, print_command};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

const CONNECT: &str = r#"CONNECT client_version="c" auth_data="token""#;

fn command(text: &str) -> BaseCommand {
    parse_command(&hulse_transcript::node::parse(text).unwrap()).unwrap()
}

fn bytes(text: &str) -> Bytes {
    let mut bytes = BytesMut::new();
    encode_command(&command(text), &mut bytes);
    bytes.freeze()
}

fn lookups() -> Lookups {
    let lookups = Lookups::new(bytes(CONNECT));
    lookups.track(&command(r#"LOOKUP topic="t" request_id=7"#));
    lookups
}

fn redirect(to: &TcpListener) -> String {
    let address = to.local_addr().unwrap();
    format!(
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://{address}" response=Redirect request_id=7 authoritative=true"#
    )
}

/// A mock broker that serves one CONNECT and one LOOKUP.
async fn serve_lookup(broker: TcpListener, response: String) {
    let (socket, _) = broker.accept().await.unwrap();
    let (from, mut to) = socket.into_split();
    let mut from = FrameReader::new(from);
    for (request, response) in [
        (CONNECT, r#"CONNECTED server_version="s""#),
        (
            r#"LOOKUP topic="t" request_id=7 authoritative=true"#,
            response.as_str(),
        ),
    ] {
        let Some(Chunk::Frame(frame, _)) = from.next().await.unwrap() else {
            panic!("expected {request}");
        };
        assert_eq!(print_command(&frame.command), request);
        to.write_all(&bytes(response)).await.unwrap();
    }
}

#[tokio::test]
async fn redirects_are_followed_to_the_final_response() {
    let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let third = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut response = command(&redirect(&second));
    let last =
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b3:6650" response=Connect request_id=7"#;
    let lookups = lookups();
    let ((), (), followed) = tokio::join!(
        serve_lookup(second, redirect(&third)),
        serve_lookup(third, last.to_owned()),
        lookups.follow(&mut response)
    );
    assert!(followed.unwrap());
    assert_eq!(print_command(&response), last);
}

#[tokio::test]
async fn other_commands_are_unchanged() {
    for text in [
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b1:6650" response=Connect request_id=7"#,
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b1:6650" response=Redirect request_id=8"#,
        "PONG",
    ] {
        let mut response = command(text);
        assert!(!lookups().follow(&mut response).await.unwrap());
        assert_eq!(print_command(&response), text);
    }
}

#[tokio::test]
async fn rejected_connect_is_an_error() {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut response = command(&redirect(&broker));
    let reject = async {
        let (mut socket, _) = broker.accept().await.unwrap();
        let error = r#"ERROR request_id=0 error=AuthenticationError message="no""#;
        socket.write_all(&bytes(error)).await.unwrap();
    };
    let lookups = lookups();
    let ((), followed) = tokio::join!(reject, lookups.follow(&mut response));
    assert!(
        followed
            .unwrap_err()
            .to_string()
            .contains("rejected the client")
    );
}
