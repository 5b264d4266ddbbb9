use crate::detour::host_and_port;
use crate::frames::Frames;
use crate::relay::{pass, reach};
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

/// What one side says, and whom the recorder takes for the one that ended.
async fn ended_by(speaker: Endpoint, said: &[u8], is_listener_gone: bool) -> Endpoint {
    let (pen, _) = writer::start(Box::new(std::io::sink()));
    let (mut to, listener) = duplex(1024);
    let listener = (!is_listener_gone).then_some(listener);
    let by = pass(&mut Frames::of(said), &mut to, None, speaker, 1, &pen).await;
    drop(listener);
    by
}

#[tokio::test]
async fn who_says_no_more_has_ended_the_connection() {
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
async fn who_takes_no_more_has_ended_the_connection_too() {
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
async fn a_broker_that_is_away_for_a_moment_is_waited_for() {
    let closed_door = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = closed_door.local_addr().unwrap().to_string();
    drop(closed_door);
    let mut call = Box::pin(reach(&address));
    let early = timeout(Duration::from_millis(20), &mut call).await;
    assert!(early.is_err(), "nobody listens there yet: {early:?}");
    let _listener = TcpListener::bind(&address).await.unwrap();
    call.await.unwrap();
}

/// A file that takes one line.
struct Full(bool);

impl Write for Full {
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
async fn a_transcript_that_cannot_be_written_holds_nobody_up() {
    let mut ping = BytesMut::new();
    encode_command(&BaseCommand::new(Cmd::Ping(CommandPing {})), &mut ping);
    // More than may wait to be written.
    let said = ping.repeat(70_000);
    let (pen, _) = writer::start(Box::new(io::LineWriter::new(Full(false))));
    let mut heard = Vec::new();
    let mut from = Frames::of(said.as_slice());
    pass(&mut from, &mut heard, None, Endpoint::Client, 1, &pen).await;
    assert_eq!(heard.len(), said.len());
}

#[tokio::test]
async fn a_recorder_that_cannot_write_ends_though_its_clients_stay() {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = RecordSettings {
        listen: "127.0.0.1:0".to_owned(),
        to: format!("pulsar://{}", broker.local_addr().unwrap()),
    };
    let recorder = Recorder::bind(&settings).await.unwrap();
    let url = recorder.url();
    let mut client = TcpStream::connect(host_and_port(&url)).await.unwrap();
    let mut ping = BytesMut::new();
    encode_command(&BaseCommand::new(Cmd::Ping(CommandPing {})), &mut ping);
    client.write_all(&ping).await.unwrap();
    let never = std::future::pending();
    let transcript = Box::new(io::LineWriter::new(Full(false)));
    let error = recorder.run(transcript, never).await.unwrap_err();
    assert!(matches!(error, RecordError::Write(_)), "{error}");
}
