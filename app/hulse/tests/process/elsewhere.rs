//! A broker that does not have the topic.

use crate::peer::frame;
use crate::support::{Broker, hulse, run, text};
use bytes::BytesMut;
use hulse_pulsar_wire::frame::decode_frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::parse_command;
use std::io::{Read, Write};
use std::net::TcpListener;

/// Says of every topic that this broker has it.
fn send_to(broker: &str, door: &TcpListener) {
    let (mut client, _) = door.accept().unwrap();
    let mut heard = BytesMut::new();
    let mut bytes = [0; 4096];
    loop {
        let count = client.read(&mut bytes).unwrap();
        if count == 0 {
            return;
        }
        heard.extend_from_slice(&bytes[..count]);
        while let Some(question) = decode_frame(&mut heard, 1_000_000).unwrap() {
            let answer = match question.command.cmd.unwrap() {
                Cmd::Connect(_) => r#"CONNECTED server_version="other""#.to_owned(),
                Cmd::PartitionMetadata(ask) => format!(
                    "PARTITIONED_METADATA_RESPONSE partitions=0 request_id={} response=Success",
                    ask.request_id()
                ),
                Cmd::LookupTopic(ask) => format!(
                    r#"LOOKUP_RESPONSE brokerServiceUrl="{broker}" response=Connect request_id={}"#,
                    ask.request_id()
                ),
                Cmd::Producer(ask) => format!(
                    r#"ERROR request_id={} error=ServiceNotReady message="not served here""#,
                    ask.request_id()
                ),
                other => panic!("{other:?}"),
            };
            let answer = parse_command(&hulse_transcript::node::parse(&answer).unwrap()).unwrap();
            client.write_all(&frame(answer.cmd.unwrap())).unwrap();
        }
    }
}

#[test]
fn a_message_goes_where_its_topic_is() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let door = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("pulsar://{}", door.local_addr().unwrap());
    let there = broker.url.clone();
    let other = std::thread::spawn(move || send_to(&there, &door));
    let said = text(run(&mut hulse(&[
        "produce", "t", "-m", "far", "--url", &url,
    ])));
    assert!(said.starts_with("1 message stored"), "{said}");
    other.join().unwrap();
    assert_eq!(broker.consume("t", 1, &["-s", "s"]), ["far"]);
}
