use crate::address_rewrite::host_and_port;
use crate::frames::FrameReader;
use crate::relay::forward;
use crate::upstream::Upstream;
use crate::{RecordError, RecordSettings, Recorder, writer};
use bytes::BytesMut;
use hulse_pulsar_wire::frame::encode_command;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandPing};
use hulse_transcript::Endpoint;
use std::io::{self, Write};
use std::time::Duration;
use tokio::io::{AsyncWriteExt, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Forwards `sent` and returns the side that the recorder reports as having closed.
async fn ended_by(speaker: Endpoint, sent: &[u8], is_receiver_closed: bool) -> Endpoint {
    let (sender, _) = writer::start(Box::new(std::io::sink()));
    let (mut to, listener) = duplex(1024);
    let listener = (!is_receiver_closed).then_some(listener);
    let closed_by = forward(
        &mut FrameReader::new(sent),
        &mut to,
        None,
        speaker,
        1,
        &sender,
    )
    .await;
    drop(listener);
    closed_by
}

#[tokio::test]
async fn eof_is_attributed_to_the_sender() {
    assert_eq!(
        ended_by(Endpoint::Client, b"", false).await,
        Endpoint::Client
    );
    assert_eq!(
        ended_by(Endpoint::Broker, b"", false).await,
        Endpoint::Broker
    );
}

#[tokio::test]
async fn write_error_is_attributed_to_the_receiver() {
    let mut ping = BytesMut::new();
    encode_command(&BaseCommand::new(Cmd::Ping(CommandPing {})), &mut ping);
    assert_eq!(
        ended_by(Endpoint::Broker, &ping, true).await,
        Endpoint::Client
    );
    assert_eq!(
        ended_by(Endpoint::Client, &ping, true).await,
        Endpoint::Broker
    );
}

#[tokio::test]
async fn refused_connection_is_retried() {
    let closed_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = closed_listener.local_addr().unwrap().to_string();
    drop(closed_listener);
    let upstream = Upstream::default();
    let mut call = Box::pin(upstream.connect(&address));
    let early = timeout(Duration::from_millis(20), &mut call).await;
    assert!(early.is_err(), "no listener yet: {early:?}");
    let _listener = TcpListener::bind(&address).await.unwrap();
    call.await.unwrap();
}

/// A file that is full after one line.
struct FullFile(bool);

impl Write for FullFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match std::mem::replace(&mut self.0, true) {
            false => Ok(bytes.len()),
            true => Err(io::ErrorKind::StorageFull.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn transcript_write_failure_does_not_block_forwarding() {
    let mut ping = BytesMut::new();
    encode_command(&BaseCommand::new(Cmd::Ping(CommandPing {})), &mut ping);
    // More than the writer's queue holds.
    let sent = ping.repeat(70_000);
    let (sender, _) = writer::start(Box::new(io::LineWriter::new(FullFile(false))));
    let mut received = Vec::new();
    let mut from = FrameReader::new(sent.as_slice());
    forward(&mut from, &mut received, None, Endpoint::Client, 1, &sender).await;
    assert_eq!(received.len(), sent.len());
}

#[tokio::test]
async fn transcript_write_failure_stops_the_recorder() {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = RecordSettings {
        named: None,
        listen: "127.0.0.1:0".to_owned(),
        to: format!("pulsar://{}", broker.local_addr().unwrap()),
        ..RecordSettings::default()
    };
    let recorder = Recorder::bind(&settings).await.unwrap();
    let url = recorder.url();
    let mut client = TcpStream::connect(host_and_port(&url)).await.unwrap();
    let mut ping = BytesMut::new();
    encode_command(&BaseCommand::new(Cmd::Ping(CommandPing {})), &mut ping);
    client.write_all(&ping).await.unwrap();
    let never = std::future::pending();
    let transcript = Box::new(io::LineWriter::new(FullFile(false)));
    let error = recorder.run(transcript, never).await.unwrap_err();
    assert!(matches!(error, RecordError::Write(_)), "{error}");
}
