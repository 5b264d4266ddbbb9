use crate::connection::Transport;
use crate::connection::inbound::{Inbound, ReadOutcome};
use crate::connection::outbox::Outbox;
use bytes::{Bytes, BytesMut};
use hulse_events::ErrorCode;
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use hulse_pulsar_wire::client_frame::ClientFrame;
use hulse_pulsar_wire::frame::{FrameError, decode_frame, encode_payload_header, max_frame_size};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandSend};
use hulse_session::{OutFrame, WrittenFrames, handshake_error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

async fn pair() -> (Transport, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    (
        Transport::Socket(listener.accept().await.unwrap().0.into()),
        client,
    )
}

fn send_command() -> BaseCommand {
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(2),
        ..CommandSend::default()
    };
    BaseCommand::new(Cmd::Send(send))
}

fn with_payload(bytes: usize) -> OutFrame {
    let mut frame = handshake_error(ErrorCode::UnknownError, "x");
    frame.command = BrokerCommand::Other(Box::new(send_command()));
    frame.payload = Some(Bytes::from(vec![7; bytes]));
    frame
}

#[tokio::test]
async fn partial_writes_preserve_frames_and_order() {
    let (mut ours, mut theirs) = pair().await;
    let sizes = [1, 512, 513, 300_000, 3, 4_000_000, 100];
    let mut outbox = Outbox::default();
    for size in sizes {
        outbox.push(with_payload(size));
        outbox.push(handshake_error(ErrorCode::UnknownError, "between"));
    }
    let reading = tokio::spawn(async move {
        let mut buffer = BytesMut::new();
        let mut found = Vec::new();
        while found.len() < 2 * sizes.len() {
            match decode_frame(&mut buffer, max_frame_size(5_000_000)).unwrap() {
                Some(frame) => found.push(frame.payload.map_or(0, |payload| payload.len())),
                None => assert!(theirs.read_buf(&mut buffer).await.unwrap() > 0),
            }
        }
        found
    });
    let mut written = WrittenFrames::new();
    while !outbox.is_empty() {
        outbox.write(&mut ours, &mut written).unwrap();
        if !outbox.is_empty() {
            ours.writable().await.unwrap();
        }
    }
    let expected: Vec<usize> = sizes.iter().flat_map(|size| [*size, 0]).collect();
    assert_eq!(reading.await.unwrap(), expected);
    assert!(!written.is_empty());
}

#[tokio::test]
async fn a_frame_counts_as_written_only_when_its_last_byte_is() {
    let (mut ours, theirs) = pair().await;
    let mut outbox = Outbox::default();
    // Exceeds the socket buffers, and the peer does not read.
    outbox.push(with_payload(64_000_000));
    let mut written = WrittenFrames::new();
    outbox.write(&mut ours, &mut written).unwrap();
    assert!(written.is_empty());
    assert!(!outbox.is_empty());
    assert!(outbox.written_bytes() > 0);
    drop(theirs);
}

#[tokio::test]
async fn fragmented_frames_are_reassembled() {
    let (mut ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 200_000, &mut bytes);
    bytes.extend_from_slice(&vec![9; 200_000]);
    let both = [bytes.clone(), bytes].concat();
    let writing = tokio::spawn(async move {
        for chunk in both.chunks(70_001) {
            theirs.write_all(chunk).await.unwrap();
        }
        theirs
    });
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    let mut found = 0;
    while found < 2 {
        ours.readable().await.unwrap();
        assert_ne!(
            inbound.read(&mut ours, false, false).unwrap(),
            ReadOutcome::Eof
        );
        while let Some(frame) = inbound.next_frame(true).unwrap() {
            assert!(matches!(frame, ClientFrame::Send(_, entry) if entry.len() == 200_000));
            found += 1;
        }
    }
    drop(writing.await.unwrap());
    ours.readable().await.unwrap();
    assert_eq!(
        inbound.read(&mut ours, false, false).unwrap(),
        ReadOutcome::Eof
    );
}

#[tokio::test]
async fn large_frames_are_rejected_before_the_handshake() {
    let (mut ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 100_000, &mut bytes);
    theirs.write_all(&bytes).await.unwrap();
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    ours.readable().await.unwrap();
    assert_eq!(
        inbound.read(&mut ours, false, false).unwrap(),
        ReadOutcome::Bytes(bytes.len())
    );
    let rejected = inbound.next_frame(false);
    assert!(
        matches!(rejected, Err(FrameError::TooLarge { limit: 65_536, .. })),
        "{rejected:?}"
    );
    assert_eq!(inbound.next_frame(true), Ok(None));
}

#[tokio::test]
async fn evicted_entries_are_restored_in_order() {
    let (mut ours, mut theirs) = pair().await;
    let topic = TopicName::parse("persistent://public/default/t").unwrap();
    // Exceeds the socket buffers.
    let sizes = [9_000_000, 100, 513, 2_000_000, 5, 700_000];
    let entry = |number: usize| Bytes::from(vec![number as u8; sizes[number]]);
    let mut outbox = Outbox::default();
    for number in 0..sizes.len() {
        let mut frame = with_payload(1);
        frame.payload = Some(entry(number));
        outbox.push(frame);
    }
    let mut written = WrittenFrames::new();
    outbox.write(&mut ours, &mut written).unwrap();
    let buffered = outbox.buffered_bytes();
    assert!(buffered > 2_700_000 && outbox.may_evict());
    let at = Position::new(7, 1);
    outbox.evict(|_| Some((topic.clone(), at)));
    // Only the headers and the two copied entries remain.
    assert!(outbox.buffered_bytes() < 1000 && !outbox.may_evict());
    // Eviction is idempotent.
    outbox.evict(|_| None);
    let reading = tokio::spawn(async move {
        let mut buffer = BytesMut::new();
        let mut found = Vec::new();
        while found.len() < sizes.len() {
            match decode_frame(&mut buffer, max_frame_size(10_000_000)).unwrap() {
                Some(frame) => found.push(frame.payload.unwrap()),
                None => assert!(theirs.read_buf(&mut buffer).await.unwrap() > 0),
            }
        }
        found
    });
    let mut large = [0, 2, 3, 5].into_iter();
    while !outbox.is_empty() {
        if let Some(evicted) = outbox.next_to_reload() {
            assert_eq!((&evicted.topic, evicted.position), (&topic, at));
            assert!(outbox.restore(&entry(large.next().unwrap())));
        }
        outbox.write(&mut ours, &mut written).unwrap();
        if !outbox.is_empty() {
            ours.writable().await.unwrap();
        }
    }
    assert_eq!(large.next(), None);
    assert_eq!(outbox.buffered_bytes(), 0);
    for (number, found) in reading.await.unwrap().into_iter().enumerate() {
        assert!(found == entry(number), "entry {number}");
    }
}

#[tokio::test]
async fn restore_rejects_a_shorter_entry() {
    let mut outbox = Outbox::default();
    outbox.push(with_payload(1000));
    let topic = TopicName::parse("persistent://public/default/t").unwrap();
    outbox.evict(|_| Some((topic.clone(), Position::new(7, 1))));
    // Its header goes first.
    assert_eq!(outbox.next_to_reload(), None);
    let (mut ours, _theirs) = pair().await;
    outbox.write(&mut ours, &mut WrittenFrames::new()).unwrap();
    assert!(outbox.next_to_reload().is_some());
    assert!(!outbox.restore(&Bytes::from_static(b"short")));
}

#[tokio::test]
async fn large_message_is_detected_once_its_prefix_arrives() {
    let (mut ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 1_000_000, &mut bytes);
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    // Switch to the post-handshake frame limit.
    inbound.next_frame(true).unwrap();
    theirs.write_all(&bytes).await.unwrap();
    ours.readable().await.unwrap();
    inbound.read(&mut ours, false, false).unwrap();
    assert_eq!(inbound.large_message(false), None);
    theirs.write_all(&vec![7; 999_999]).await.unwrap();
    while inbound.large_message(false).is_none() {
        ours.readable().await.unwrap();
        inbound.read(&mut ours, false, false).unwrap();
    }
    let all = bytes.len() as u32 + 1_000_000;
    assert_eq!(inbound.large_message(false), Some(all));
    theirs.write_all(&[7]).await.unwrap();
    while inbound.next_frame(true).unwrap().is_none() {
        ours.readable().await.unwrap();
        inbound.read(&mut ours, true, false).unwrap();
    }
    assert_eq!(inbound.large_message(false), None);
}

#[tokio::test]
async fn full_batch_counts_as_large_when_memory_is_low() {
    let (mut ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 128 * 1024, &mut bytes);
    bytes.extend_from_slice(&[7; 100 * 1024]);
    theirs.write_all(&bytes).await.unwrap();
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    inbound.next_frame(true).unwrap();
    let mut held = 0;
    while inbound.large_message(true).is_none() {
        ours.readable().await.unwrap();
        if let ReadOutcome::Bytes(count) = inbound.read(&mut ours, false, true).unwrap() {
            held += count;
        }
    }
    // A read adds at most twice the buffered bytes, which were below 16 KiB before the last read.
    assert!(held < 3 * 16 * 1024, "{held} bytes read without a permit");
    assert_eq!(inbound.large_message(false), None);
}
