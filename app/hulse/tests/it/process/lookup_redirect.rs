//! The CLI follows a lookup to the broker that owns the topic.

use crate::peer::frame;
use crate::support::{Broker, hulse, run, text};
use bytes::BytesMut;
use hulse_pulsar_wire::frame::decode_frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::parse_command;
use std::io::{Read, Write};
use std::net::TcpListener;

/// A mock broker that answers every lookup with `broker`.
fn serve_redirects(broker: &str, listener: &TcpListener) {
    let (mut client, _) = listener.accept().unwrap();
    let mut inbound = BytesMut::new();
    let mut bytes = [0; 4096];
    loop {
        let count = client.read(&mut bytes).unwrap();
        if count == 0 {
            return;
        }
        inbound.extend_from_slice(&bytes[..count]);
        while let Some(incoming) = decode_frame(&mut inbound, 1_000_000).unwrap() {
            let response = match incoming.command.cmd.unwrap() {
                Cmd::Connect(_) => r#"CONNECTED server_version="other""#.to_owned(),
                Cmd::PartitionMetadata(request) => format!(
                    "PARTITIONED_METADATA_RESPONSE partitions=0 request_id={} response=Success",
                    request.request_id()
                ),
                Cmd::LookupTopic(request) => format!(
                    r#"LOOKUP_RESPONSE brokerServiceUrl="{broker}" response=Connect request_id={}"#,
                    request.request_id()
                ),
                Cmd::Producer(request) => format!(
                    r#"ERROR request_id={} error=ServiceNotReady message="not served here""#,
                    request.request_id()
                ),
                Cmd::GetSchema(request) => format!(
                    "GET_SCHEMA_RESPONSE request_id={} error_code=TopicNotFound",
                    request.request_id()
                ),
                other => panic!("{other:?}"),
            };
            let response =
                parse_command(&hulse_transcript::node::parse(&response).unwrap()).unwrap();
            client.write_all(&frame(response.cmd.unwrap())).unwrap();
        }
    }
}

#[test]
fn producer_follows_lookup_to_the_owner() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("pulsar://{}", listener.local_addr().unwrap());
    let owner_url = broker.url.clone();
    let other = std::thread::spawn(move || serve_redirects(&owner_url, &listener));
    let output = text(run(&mut hulse(&[
        "produce", "t", "-m", "far", "--url", &url,
    ])));
    assert!(output.starts_with("1 message stored"), "{output}");
    other.join().unwrap();
    assert_eq!(broker.consume("t", 1, &["-s", "s"]), ["far"]);
}
