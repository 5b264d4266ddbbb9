use super::*;
use crate::fuzz::check_client_frames;
use crate::proto::BaseCommand;
use proptest::prelude::*;
use prost::Message;

/// Of every encoded length.
fn number() -> impl Strategy<Value = u64> + Clone {
    (any::<u64>(), 0..64u32).prop_map(|(value, shift)| value >> shift)
}

fn required() -> impl Strategy<Value = Option<u64>> {
    prop::option::weighted(0.95, number())
}

fn rare() -> impl Strategy<Value = Option<u64>> {
    prop::option::weighted(0.1, number())
}

prop_compose! {
    fn message_id()(
        ledger_id in required(),
        entry_id in required(),
        [partition, batch_index, batch_size] in any::<[Option<i32>; 3]>(),
        ack_set in prop::collection::vec(any::<i64>(), 0..3),
        first_chunk in rare(),
    ) -> MessageIdData {
        let first_chunk_message_id = first_chunk.map(|entry_id| {
            Box::new(MessageIdData { ledger_id, entry_id: Some(entry_id), ..Default::default() })
        });
        MessageIdData {
            ledger_id, entry_id, partition, batch_index, ack_set, batch_size, first_chunk_message_id,
        }
    }
}

prop_compose! {
    fn send()(
        producer_id in required(),
        sequence_id in required(),
        num_messages in any::<Option<i32>>(),
        txnid_least_bits in prop::option::of(number()),
        txnid_most_bits in prop::option::of(number()),
        highest_sequence_id in prop::option::of(number()),
        [is_chunk, marker] in any::<[Option<bool>; 2]>(),
        message_id in prop::option::weighted(0.1, message_id()),
    ) -> Cmd {
        Cmd::Send(CommandSend {
            producer_id, sequence_id, num_messages, txnid_least_bits, txnid_most_bits,
            highest_sequence_id, is_chunk, marker, message_id,
        })
    }
}

prop_compose! {
    fn ack()(
        consumer_id in required(),
        ack_type in prop::option::weighted(0.95, prop_oneof![9 => 0..2, 1 => any::<i32>()]),
        message_id in prop::collection::vec(message_id(), 0..4),
        validation_error in prop::option::weighted(0.1, 0..5),
        txnid_least_bits in rare(),
        txnid_most_bits in rare(),
        request_id in prop::option::of(number()),
    ) -> Cmd {
        Cmd::Ack(CommandAck {
            consumer_id, ack_type, message_id, validation_error, txnid_least_bits, txnid_most_bits,
            request_id, properties: Vec::new(),
        })
    }
}

#[derive(Clone, Debug)]
enum Damage {
    Replace(prop::sample::Index, u8),
    Insert(prop::sample::Index, u8),
    Remove(prop::sample::Index),
    Append(Vec<u8>),
}

fn damage() -> impl Strategy<Value = Damage> {
    let index = any::<prop::sample::Index>;
    prop_oneof![
        4 => (index(), any::<u8>()).prop_map(|(at, byte)| Damage::Replace(at, byte)),
        1 => (index(), any::<u8>()).prop_map(|(at, byte)| Damage::Insert(at, byte)),
        1 => index().prop_map(Damage::Remove),
        1 => prop::collection::vec(any::<u8>(), 1..4).prop_map(Damage::Append),
    ]
}

fn frame(command: &[u8], payload: &[u8]) -> Vec<u8> {
    let command_length = command.len() as u32;
    let total = 4 + command_length + payload.len() as u32;
    [
        &total.to_be_bytes(),
        &command_length.to_be_bytes(),
        command,
        payload,
    ]
    .concat()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(10_000))]

    #[test]
    fn it_decodes_like_the_general_decoder(
        command in prop_oneof![send(), ack()],
        damages in prop::collection::vec(damage(), 0..3),
        payload in prop::collection::vec(any::<u8>(), 0..4),
    ) {
        let mut command = BaseCommand::new(command).encode_to_vec();
        for damage in damages {
            let length = command.len();
            match damage {
                Damage::Replace(at, byte) => command[at.index(length)] = byte,
                Damage::Insert(at, byte) => command.insert(at.index(length), byte),
                Damage::Remove(at) => _ = command.remove(at.index(length)),
                Damage::Append(bytes) => command.extend(bytes),
            }
        }
        check_client_frames(&frame(&command, &payload).repeat(2));
    }
}

/// Otherwise the general decoder would do all the work, and the test above would prove nothing.
#[test]
fn the_short_decoder_reads_the_usual_commands() {
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(300),
        num_messages: Some(10),
        highest_sequence_id: Some(309),
        ..CommandSend::default()
    };
    let encoded = BaseCommand::new(Cmd::Send(send.clone())).encode_to_vec();
    let found = body_of(&encoded, Type::Send).and_then(read_send);
    assert_eq!(found, Some(SendCommand::from(&send)));

    let id = MessageIdData {
        ledger_id: Some(7),
        entry_id: Some(70_000),
        partition: Some(-1),
        ack_set: vec![-2],
        ..MessageIdData::default()
    };
    let ack = CommandAck {
        consumer_id: Some(1),
        ack_type: Some(AckType::Individual as i32),
        message_id: vec![id; 100],
        request_id: Some(2),
        ..CommandAck::default()
    };
    let encoded = BaseCommand::new(Cmd::Ack(ack.clone())).encode_to_vec();
    assert_eq!(body_of(&encoded, Type::Ack).and_then(read_ack), Some(ack));
}
