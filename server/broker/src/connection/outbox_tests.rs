use super::inbound::{Inbound, Read};
use super::outbox::Outbox;
use bytes::{Bytes, BytesMut};
use hulse_events::RefusalCode;
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::frame::{FrameError, decode_frame, encode_payload_header, max_frame_size};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandSend};
use hulse_session::{OutFrame, WrittenFrames, handshake_error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    (listener.accept().await.unwrap().0, client)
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
    let mut frame = handshake_error(RefusalCode::UnknownError, "x");
    frame.command = send_command();
    frame.payload = Some(Bytes::from(vec![7; bytes]));
    frame
}

#[tokio::test]
async fn frames_arrive_whole_and_in_order_through_a_socket_that_takes_little_at_a_time() {
    let (ours, mut theirs) = pair().await;
    let sizes = [1, 512, 513, 300_000, 3, 4_000_000, 100];
    let mut outbox = Outbox::default();
    for size in sizes {
        outbox.push(with_payload(size));
        outbox.push(handshake_error(RefusalCode::UnknownError, "between"));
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
        outbox.write(&ours, &mut written).unwrap();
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
    let (ours, theirs) = pair().await;
    let mut outbox = Outbox::default();
    // More than the socket's buffers hold: nobody reads on the other side.
    outbox.push(with_payload(64_000_000));
    let mut written = WrittenFrames::new();
    outbox.write(&ours, &mut written).unwrap();
    assert!(written.is_empty());
    assert!(!outbox.is_empty());
    assert!(outbox.written_bytes() > 0);
    drop(theirs);
}

#[tokio::test]
async fn frames_are_read_whatever_pieces_they_come_in() {
    let (ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 200_000, &mut bytes);
    bytes.extend_from_slice(&vec![9; 200_000]);
    let both = [bytes.clone(), bytes].concat();
    let writing = tokio::spawn(async move {
        for piece in both.chunks(70_001) {
            theirs.write_all(piece).await.unwrap();
        }
        theirs
    });
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    let mut found = 0;
    while found < 2 {
        ours.readable().await.unwrap();
        assert_ne!(inbound.read(&ours, false, false).unwrap(), Read::End);
        while let Some(frame) = inbound.next_frame(true).unwrap() {
            assert_eq!(frame.payload.unwrap().len(), 200_000);
            found += 1;
        }
    }
    drop(writing.await.unwrap());
    ours.readable().await.unwrap();
    assert_eq!(inbound.read(&ours, false, false).unwrap(), Read::End);
}

#[tokio::test]
async fn who_was_not_let_in_gets_no_room_for_large_frames() {
    let (ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 100_000, &mut bytes);
    theirs.write_all(&bytes).await.unwrap();
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    ours.readable().await.unwrap();
    assert_eq!(
        inbound.read(&ours, false, false).unwrap(),
        Read::Some(bytes.len())
    );
    let refused = inbound.next_frame(false);
    assert!(
        matches!(refused, Err(FrameError::TooLarge { limit: 65_536, .. })),
        "{refused:?}"
    );
    assert_eq!(inbound.next_frame(true), Ok(None));
}

#[tokio::test]
async fn entries_that_were_put_away_come_in_their_places_when_they_are_brought_back() {
    let (ours, mut theirs) = pair().await;
    let topic = TopicName::parse("persistent://public/default/t").unwrap();
    // More than the system keeps for a peer that does not read.
    let sizes = [9_000_000, 100, 513, 2_000_000, 5, 700_000];
    let entry = |number: usize| Bytes::from(vec![number as u8; sizes[number]]);
    let mut outbox = Outbox::default();
    for number in 0..sizes.len() {
        let mut frame = with_payload(1);
        frame.payload = Some(entry(number));
        outbox.push(frame);
    }
    let mut written = WrittenFrames::new();
    outbox.write(&ours, &mut written).unwrap();
    let waits = outbox.held_bytes();
    assert!(waits > 2_700_000 && outbox.may_put_away());
    let at = Position::new(7, 1);
    outbox.put_away(|_| Some((topic.clone(), at)));
    // What is left are headers and the two entries that are copied behind them.
    assert!(outbox.held_bytes() < 1000 && !outbox.may_put_away());
    // Twice is as good as once.
    outbox.put_away(|_| None);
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
        if let Some(away) = outbox.wanted() {
            assert_eq!((&away.topic, away.position), (&topic, at));
            assert!(outbox.bring_back(&entry(large.next().unwrap())));
        }
        outbox.write(&ours, &mut written).unwrap();
        if !outbox.is_empty() {
            ours.writable().await.unwrap();
        }
    }
    assert_eq!(large.next(), None);
    assert_eq!(outbox.held_bytes(), 0);
    for (number, found) in reading.await.unwrap().into_iter().enumerate() {
        assert!(found == entry(number), "entry {number}");
    }
}

#[tokio::test]
async fn an_entry_that_has_become_shorter_is_not_taken_for_the_one_put_away() {
    let mut outbox = Outbox::default();
    outbox.push(with_payload(1000));
    let topic = TopicName::parse("persistent://public/default/t").unwrap();
    outbox.put_away(|_| Some((topic.clone(), Position::new(7, 1))));
    // Its header goes first.
    assert_eq!(outbox.wanted(), None);
    let (ours, _theirs) = pair().await;
    outbox.write(&ours, &mut WrittenFrames::new()).unwrap();
    assert!(outbox.wanted().is_some());
    assert!(!outbox.bring_back(&Bytes::from_static(b"short")));
}

#[tokio::test]
async fn a_large_message_is_one_that_is_claimed_and_has_begun_to_come() {
    let (ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 1_000_000, &mut bytes);
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    // Let in: larger frames count from then on.
    inbound.next_frame(true).unwrap();
    theirs.write_all(&bytes).await.unwrap();
    ours.readable().await.unwrap();
    inbound.read(&ours, false, false).unwrap();
    assert_eq!(inbound.large_message(false), None);
    theirs.write_all(&vec![7; 999_999]).await.unwrap();
    while inbound.large_message(false).is_none() {
        ours.readable().await.unwrap();
        inbound.read(&ours, false, false).unwrap();
    }
    let all = bytes.len() as u32 + 1_000_000;
    assert_eq!(inbound.large_message(false), Some(all));
    theirs.write_all(&[7]).await.unwrap();
    while inbound.next_frame(true).unwrap().is_none() {
        ours.readable().await.unwrap();
        inbound.read(&ours, true, false).unwrap();
    }
    assert_eq!(inbound.large_message(false), None);
}

#[tokio::test]
async fn where_memory_is_scarce_a_full_batch_is_a_large_message() {
    let (ours, mut theirs) = pair().await;
    let mut bytes = BytesMut::new();
    encode_payload_header(&send_command(), 128 * 1024, &mut bytes);
    bytes.extend_from_slice(&[7; 100 * 1024]);
    theirs.write_all(&bytes).await.unwrap();
    let mut inbound = Inbound::new(max_frame_size(5_000_000));
    inbound.next_frame(true).unwrap();
    let mut held = 0;
    while inbound.large_message(true).is_none() {
        ours.readable().await.unwrap();
        if let Read::Some(count) = inbound.read(&ours, false, true).unwrap() {
            held += count;
        }
    }
    // A read brings at most twice what was there, and less than 16 KiB were before the last one.
    assert!(held < 3 * 16 * 1024, "{held} bytes without a share");
    assert_eq!(inbound.large_message(false), None);
}
