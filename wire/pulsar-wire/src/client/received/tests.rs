//! For any entry, the client returns exactly the permits that the broker debited.

use super::*;
use crate::batch::BatchBuilder;
use crate::entry::encode_entry;
use crate::proto::MessageIdData;

fn metadata() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(7),
        publish_time: Some(1),
        ..Default::default()
    }
}

fn batch_of(payloads: &[&str], declared_size: i32) -> Bytes {
    let mut batch = BatchBuilder::new();
    for payload in payloads {
        batch.push(SingleMessageMetadata::default(), payload.as_bytes());
    }
    encode_entry(
        &MessageMetadata {
            num_messages_in_batch: Some(declared_size),
            ..metadata()
        },
        &batch.finish(),
    )
}

fn message(permits: Option<u32>, ack_set: &[i64]) -> CommandMessage {
    let id = MessageIdData {
        ledger_id: Some(3),
        entry_id: Some(4),
        ..Default::default()
    };
    CommandMessage {
        consumer_id: Some(1),
        message_id: Some(id),
        ack_set: ack_set.to_vec(),
        message_permits: permits,
        ..Default::default()
    }
}

fn decode(command: &CommandMessage, entry: &Bytes) -> DecodedEntry {
    decode_entry(command, entry, 1).expect("valid permit count")
}

fn texts(decoded: &DecodedEntry) -> Vec<&[u8]> {
    decoded
        .messages
        .iter()
        .map(|message| &message.payload[..])
        .collect()
}

#[test]
fn a_single_message_costs_one() {
    let entry = encode_entry(&metadata(), b"hello");
    for declared_permits in [None, Some(1)] {
        let decoded = decode(&message(declared_permits, &[]), &entry);
        assert_eq!((decoded.permits, texts(&decoded)), (1, vec![&b"hello"[..]]));
        assert_eq!(
            decoded.messages[0].id,
            MessageId {
                position: Position::new(3, 4),
                batch: None
            }
        );
        assert_eq!(decoded.messages[0].sequence_id(), 7);
    }
}

#[test]
fn a_batch_of_one_is_a_batch() {
    let decoded = decode(&message(Some(1), &[]), &batch_of(&["a"], 1));
    assert_eq!(decoded.messages[0].id.batch, Some((0, 1)));
}

#[test]
fn partial_batch_costs_its_unacked_messages() {
    let entry = batch_of(&["a", "b", "c"], 3);
    for declared_permits in [None, Some(2)] {
        // Bits beyond the batch size are ignored.
        let decoded = decode(&message(declared_permits, &[0b1101]), &entry);
        assert_eq!(
            (decoded.permits, texts(&decoded)),
            (2, vec![&b"a"[..], b"c"])
        );
        assert!(decoded.problem.is_none());
        assert_eq!(decoded.messages[1].sequence_id(), 9);
    }
    assert_eq!(decode(&message(None, &[]), &entry).permits, 3);
}

#[test]
fn invalid_permit_count_is_a_protocol_error() {
    let entry = batch_of(&["a", "b"], 2);
    for permits in [0, 1 << 31, u32::MAX] {
        assert!(
            decode_entry(&message(Some(permits), &[]), &entry, 1).is_err(),
            "{permits}"
        );
    }
}

#[test]
fn mismatched_permits_are_returned_without_delivery() {
    let entry = batch_of(&["a", "b", "c"], 3);
    for (permits, ack_set) in [(2, &[][..]), (4, &[]), (3, &[0b110]), ((1 << 31) - 1, &[])] {
        let decoded = decode(&message(Some(permits), ack_set), &entry);
        assert_eq!((decoded.permits, decoded.messages.len()), (permits, 0));
        assert!(
            decoded
                .problem
                .is_some_and(|problem| problem.validation_error.is_none())
        );
    }
}

#[test]
fn corrupt_entry_costs_declared_permits_or_one() {
    let mut entry = batch_of(&["a", "b", "c"], 3).to_vec();
    let last = entry.len() - 1;
    entry[last] ^= 1;
    let entry = Bytes::from(entry);
    for (declared_permits, cost) in [(None, 1), (Some(3), 3)] {
        let decoded = decode(&message(declared_permits, &[]), &entry);
        assert_eq!((decoded.permits, decoded.messages.len()), (cost, 0));
        let problem = decoded.problem.expect("a problem");
        assert_eq!(
            problem.validation_error,
            Some(ValidationError::ChecksumMismatch)
        );
    }
    assert_eq!(
        decode(&message(None, &[]), &Bytes::from_static(b"\0")).permits,
        1
    );
}

#[test]
fn truncated_batch_delivers_its_prefix_and_costs_all_permits() {
    let decoded = decode(&message(Some(3), &[]), &batch_of(&["a"], 3));
    assert_eq!((decoded.permits, texts(&decoded)), (3, vec![&b"a"[..]]));
    let problem = decoded.problem.expect("a problem");
    assert_eq!(
        problem.validation_error,
        Some(ValidationError::BatchDeSerializeError)
    );
}

#[test]
fn invalid_batch_size_is_unreadable() {
    for declared_size in [0, -1, i32::MAX] {
        let decoded = decode(&message(None, &[-1]), &batch_of(&["a"], declared_size));
        assert_eq!(
            (decoded.permits, decoded.messages.len()),
            (1, 0),
            "{declared_size}"
        );
    }
}

#[test]
fn compacted_out_messages_are_skipped_but_cost_permits() {
    let mut batch = BatchBuilder::new();
    batch.push(
        SingleMessageMetadata {
            compacted_out: Some(true),
            ..Default::default()
        },
        b"old",
    );
    batch.push(SingleMessageMetadata::default(), b"new");
    let entry = encode_entry(
        &MessageMetadata {
            num_messages_in_batch: Some(2),
            ..metadata()
        },
        &batch.finish(),
    );
    let decoded = decode(&message(Some(2), &[]), &entry);
    assert_eq!((decoded.permits, texts(&decoded)), (2, vec![&b"new"[..]]));
}

#[test]
fn compressed_batch_is_delivered_whole_with_all_permits() {
    let compression = Some(CompressionType::Lz4 as i32);
    let compressed = MessageMetadata {
        num_messages_in_batch: Some(3),
        compression,
        ..metadata()
    };
    let decoded = decode(
        &message(Some(2), &[0b011]),
        &encode_entry(&compressed, b"?"),
    );
    let whole = &decoded.messages[0];
    assert_eq!(
        (decoded.permits, whole.permits, whole.id.batch),
        (2, 2, None)
    );
    assert_eq!(whole.ack_set, Some(AckSet::from_wire(&[0b011])));
}
