use crate::frames::{Frames, Heard};
use crate::redirect::Lookups;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::encode_command;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_transcript::{parse_command, print_command};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

const GREETING: &str = r#"CONNECT client_version="c" auth_data="token""#;

fn command(text: &str) -> BaseCommand {
    parse_command(&hulse_transcript::node::parse(text).unwrap()).unwrap()
}

fn bytes(text: &str) -> Bytes {
    let mut bytes = BytesMut::new();
    encode_command(&command(text), &mut bytes);
    bytes.freeze()
}

fn lookups() -> Lookups {
    let lookups = Lookups::of(bytes(GREETING));
    lookups.note(&command(r#"LOOKUP topic="t" request_id=7"#));
    lookups
}

fn redirect(to: &TcpListener) -> String {
    let address = to.local_addr().unwrap();
    format!(
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://{address}" response=Redirect request_id=7 authoritative=true"#
    )
}

/// A broker that is asked once, as a client would ask.
async fn answer(broker: TcpListener, answer: String) {
    let (socket, _) = broker.accept().await.unwrap();
    let (from, mut to) = socket.into_split();
    let mut from = Frames::of(from);
    for (question, answer) in [
        (GREETING, r#"CONNECTED server_version="s""#),
        (
            r#"LOOKUP topic="t" request_id=7 authoritative=true"#,
            answer.as_str(),
        ),
    ] {
        let Some(Heard::Frame(frame, _)) = from.next().await.unwrap() else {
            panic!("not asked {question}");
        };
        assert_eq!(print_command(&frame.command), question);
        to.write_all(&bytes(answer)).await.unwrap();
    }
}

#[tokio::test]
async fn who_is_sent_on_hears_the_last_answer() {
    let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let third = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut response = command(&redirect(&second));
    let last =
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b3:6650" response=Connect request_id=7"#;
    let lookups = lookups();
    let ((), (), followed) = tokio::join!(
        answer(second, redirect(&third)),
        answer(third, last.to_owned()),
        lookups.follow(&mut response)
    );
    assert!(followed.unwrap());
    assert_eq!(print_command(&response), last);
}

#[tokio::test]
async fn what_leads_nowhere_else_stays_as_it_is() {
    for text in [
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b1:6650" response=Connect request_id=7"#,
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b1:6650" response=Redirect request_id=8"#,
        "PONG",
    ] {
        let mut said = command(text);
        assert!(!lookups().follow(&mut said).await.unwrap());
        assert_eq!(print_command(&said), text);
    }
}

#[tokio::test]
async fn a_broker_that_refuses_the_client_is_an_error() {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut response = command(&redirect(&broker));
    let refuse = async {
        let (mut socket, _) = broker.accept().await.unwrap();
        let refusal = r#"ERROR request_id=0 error=AuthenticationError message="no""#;
        socket.write_all(&bytes(refusal)).await.unwrap();
    };
    let lookups = lookups();
    let ((), followed) = tokio::join!(refuse, lookups.follow(&mut response));
    assert!(
        followed
            .unwrap_err()
            .to_string()
            .contains("does not let the client in")
    );
}
