use crate::frames::{Chunk, FrameReader};
use bytes::{BufMut, BytesMut};
use hulse_pulsar_wire::frame::encode_command;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandFlow, CommandPing};

fn ping() -> BytesMut {
    let mut bytes = BytesMut::new();
    encode_command(&BaseCommand::new(Cmd::Ping(CommandPing {})), &mut bytes);
    bytes
}

async fn all(bytes: &[u8]) -> Vec<Chunk> {
    let mut frames = FrameReader::new(bytes);
    let mut received = Vec::new();
    while let Some(next) = frames.next().await.unwrap() {
        received.push(next);
    }
    received
}

fn bytes_of(received: &[Chunk]) -> Vec<u8> {
    let mut all = Vec::new();
    for received in received {
        match received {
            Chunk::Frame(_, bytes) | Chunk::Bytes(bytes) => all.extend_from_slice(bytes),
        }
    }
    all
}

fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.unwrap().block_on(future)
}

#[test]
fn frames_are_split_and_preserved() {
    let mut sent = ping();
    let flow = CommandFlow {
        consumer_id: Some(1),
        message_permits: Some(2),
    };
    encode_command(&BaseCommand::new(Cmd::Flow(flow)), &mut sent);
    let received = block_on(all(&sent));
    assert_eq!(received.len(), 2);
    assert!(
        received
            .iter()
            .all(|received| matches!(received, Chunk::Frame(..)))
    );
    assert_eq!(bytes_of(&received), sent);
}

#[test]
fn decoding_resumes_after_a_bad_frame() {
    let mut sent = BytesMut::new();
    sent.put_u32(6);
    sent.put_u32(2);
    sent.put_slice(&[0xff, 0xff]);
    sent.extend_from_slice(&ping());
    let received = block_on(all(&sent));
    assert!(matches!(received[0], Chunk::Bytes(_)));
    assert!(matches!(received[1], Chunk::Frame(..)));
    assert_eq!(bytes_of(&received), sent);
}

#[test]
fn unframed_bytes_pass_through() {
    let sent = b"GET / HTTP/1.1\r\n\r\nmore";
    let received = block_on(all(sent));
    assert!(
        received
            .iter()
            .all(|received| matches!(received, Chunk::Bytes(_)))
    );
    assert_eq!(bytes_of(&received), sent);
}

#[test]
fn truncated_frame_passes_through() {
    let sent = &ping()[..5];
    let received = block_on(all(sent));
    assert_eq!(bytes_of(&received), sent);
}
