//! The hexadecimal frames were recorded from Apache BookKeeper 4.17.

use bytes::{Buf, Bytes, BytesMut};

use super::{Call, Operation, Output, Read, Reply, Write, encode_entry_list};
use crate::{EncodedEntry, FrameError, MasterKey, Status};

const KEY: &str = "e793cbc379107648537183605cd361d3bb789a39";
const ENTRY: &str =
    "0000000000000007 0000000000000000 ffffffffffffffff 0000000000000005 9e3e717b 68656c6c6f";

fn hex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn framed(text: &str) -> Vec<u8> {
    let body = hex(text);
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}

fn decode(text: &str) -> Result<Call, FrameError> {
    Call::decode(&mut framed(text)[..].into(), 1 << 20).map(Option::unwrap)
}

fn response(request: &str, result: Result<Reply, Status>) -> Bytes {
    let mut output = Output::default();
    decode(request).unwrap().tag.respond(result, &mut output);
    output.copy_to_bytes(output.remaining())
}

fn entry() -> EncodedEntry {
    EncodedEntry::parse(hex(ENTRY).into()).unwrap()
}

#[test]
fn both_versions_decode_to_the_same_add() {
    let add = Operation::Write(Write::Add {
        key: MasterKey::new(b"secret"),
        entry: entry(),
        is_recovery: false,
        is_high_priority: false,
    });
    let v2 = format!("02010000 {KEY} {ENTRY}");
    let v3 = format!("0a06 0803 1002 1801 aa06 45 0807 1000 1a14 {KEY} 2229 {ENTRY}");
    assert_eq!(decode(&v2).unwrap().operation, add);
    assert_eq!(decode(&v3).unwrap().operation, add);
    assert_eq!(
        response(&v2, Ok(Reply::Done)),
        framed("02010000 00000000 0000000000000007 0000000000000000")
    );
    assert_eq!(
        response(&v3, Ok(Reply::Done)),
        framed("0a06 0803 1002 1801 1000 aa06 06 0800 1007 1800")
    );
    assert_eq!(
        response(&v3, Err(Status::FENCED)),
        framed("0a06 0803 1002 1801 10f803 aa06 07 08f803 1007 1800")
    );
}

#[test]
fn a_missing_entry_has_each_versions_code() {
    assert_eq!(
        response(
            "02020000 0000000000000007 0000000000000009",
            Err(Status::NO_ENTRY)
        ),
        framed("02020000 00000002 0000000000000007 0000000000000009")
    );
    assert_eq!(
        response(
            "0a06 0803 1001 180c a206 04 086c 1005",
            Err(Status::NO_ENTRY)
        ),
        framed("0a06 0803 1001 180c 109303 a206 07 089303 106c 1805")
    );
}

#[test]
fn a_batch_response_repeats_the_request_id() {
    let ids = "0000000000000007 0000000000000000 000000000000004d";
    let request = format!("02070000 {ids} 0000000a 0000000000100000");
    let batch = Read::Batch {
        count_max: 10,
        bytes_max: 1 << 20,
    };
    assert_eq!(decode(&request).unwrap().operation, Operation::Read(batch));
    assert_eq!(
        response(&request, Ok(Reply::Batch(vec![entry(), entry()]))),
        framed(&format!(
            "02070000 00000000 {ids} 00000029 {ENTRY} 00000029 {ENTRY}"
        ))
    );
}

#[test]
fn authentication_is_answered_as_disabled() {
    let answer = response("02030000 0a0178 1200", Ok(Reply::Done));
    assert_eq!(
        &answer[4..],
        b"\x02\x03\0\0\x0a\x12AuthDisabledPlugin\x12\0"
    );
}

#[test]
fn inconsistent_requests_are_invalid() {
    let other_ledger = format!("0a06 0803 1002 1801 aa06 45 0808 1000 1a14 {KEY} 2229 {ENTRY}");
    let fence_without_key = "0a06 0803 1001 1801 a206 07 0807 1000 a00601";
    for (request, status) in [
        (other_ledger.as_str(), Status::BAD_REQUEST),
        (fence_without_key, Status::BAD_REQUEST),
        ("0a06 0803 1002 1801", Status::BAD_REQUEST),
        ("0a06 0803 1003 1801", Status::BAD_REQUEST),
        ("0a06 0804 1008 1801", Status::BAD_VERSION),
    ] {
        let operation = decode(request).unwrap().operation;
        assert_eq!(operation, Operation::Invalid(status), "{request}");
    }
}

#[test]
fn malformed_frames_are_errors() {
    assert_eq!(decode(""), Err(FrameError::Truncated));
    assert_eq!(decode("02010000 00"), Err(FrameError::Truncated));
    assert_eq!(decode("02040000"), Err(FrameError::Unsupported(2, 4)));
    assert_eq!(decode("0a7f"), Err(FrameError::Malformed));
    let mut input = BytesMut::from(&hex("00000101")[..]);
    let too_large = Call::decode(&mut input, 256);
    assert_eq!(too_large, Err(FrameError::TooLarge(257, 256)));
}

#[test]
fn large_entries_are_shared_with_the_output() {
    let stored = Bytes::from(vec![7; 4000]);
    let reply = Reply::Entry(EncodedEntry::parse(stored.clone()).unwrap(), None);
    let call = decode("02020000 0000000000000007 0000000000000009").unwrap();
    let mut output = Output::default();
    call.tag.respond(Ok(reply), &mut output);
    call.tag.respond(Err(Status::IO), &mut output);
    output.advance(28 + 32);
    assert_eq!(output.chunk().as_ptr(), stored[32..].as_ptr());
    output.advance(4000 - 32 + 1);
    assert_eq!(output.remaining(), 27);
}

#[test]
fn a_striped_list_is_two_groups() {
    let list = encode_entry_list(&[0, 2, 3, 5, 6, 8, 9]);
    assert_eq!(list[..8], hex("00000000 00000002"));
    assert_eq!(
        list[64..],
        hex("0000000000000000 0000000000000000 00000001 00000000 \
             0000000000000002 0000000000000008 00000002 00000003")
    );
}
