use super::*;
use proptest::prelude::*;

/// Of every encoded length.
fn number() -> impl Strategy<Value = u64> + Clone {
    (any::<u64>(), 0..64u32).prop_map(|(value, shift)| value >> shift)
}

fn count() -> impl Strategy<Value = Option<u32>> {
    prop::option::of(number().prop_map(|value| value as u32))
}

fn entry_id() -> impl Strategy<Value = EntryId> {
    let partition = prop_oneof![Just(-1), number().prop_map(|value| value as i32)];
    (number(), number(), partition).prop_map(|(ledger_id, entry_id, partition)| EntryId {
        ledger_id,
        entry_id,
        partition,
    })
}

fn assert_encodes_like_prost(command: &BrokerCommand, payload_length: usize) {
    let general = BrokerCommand::Other(Box::new(command.to_base_command()));
    let (mut found, mut expected) = (BytesMut::from("earlier"), BytesMut::from("earlier"));
    command.encode_header(payload_length, &mut found);
    general.encode_header(payload_length, &mut expected);
    assert_eq!(found, expected, "{command:?}");
}

proptest! {
    #[test]
    fn a_receipt_has_the_bytes_of_the_general_encoder(
        producer_id in number(),
        sequence_id in number(),
        message_id in entry_id(),
        highest_sequence_id in prop::option::of(number()),
    ) {
        let receipt = Receipt { producer_id, sequence_id, message_id, highest_sequence_id };
        assert_encodes_like_prost(&BrokerCommand::Receipt(receipt), 0);
    }

    #[test]
    fn a_message_has_the_bytes_of_the_general_encoder(
        consumer_id in number(),
        message_id in entry_id(),
        redelivery_count in count(),
        consumer_epoch in prop::option::of(number()),
        message_permits in count(),
        payload_length in 1..1usize << 30,
    ) {
        let header =
            MessageHeader { consumer_id, message_id, redelivery_count, consumer_epoch, message_permits };
        assert_encodes_like_prost(&BrokerCommand::Message(header), payload_length);
    }
}

#[test]
fn the_longest_commands_fit() {
    let message_id = EntryId {
        ledger_id: u64::MAX,
        entry_id: u64::MAX,
        partition: -1,
    };
    let receipt = Receipt {
        producer_id: u64::MAX,
        sequence_id: u64::MAX,
        message_id,
        highest_sequence_id: Some(u64::MAX),
    };
    let header = MessageHeader {
        consumer_id: u64::MAX,
        message_id,
        redelivery_count: Some(u32::MAX),
        consumer_epoch: Some(u64::MAX),
        message_permits: Some(u32::MAX),
    };
    assert_encodes_like_prost(&BrokerCommand::Receipt(receipt), 0);
    assert_encodes_like_prost(&BrokerCommand::Message(header), 1);
}
