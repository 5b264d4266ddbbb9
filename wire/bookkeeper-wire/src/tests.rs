//! The frames, the CRC32C entry and the registration were captured from BookKeeper 4.17.

use bytes::{Bytes, BytesMut};

use crate::frame::{ADD_OVERHEAD_BYTES, LAST_ENTRY};
use crate::registration::Address;
use crate::{DigestType, Digester, EntryHeader, FrameError, MasterKey, Request, Response, Status};

pub(crate) fn from_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text
        .bytes()
        .filter_map(|byte| (byte as char).to_digit(16).map(|digit| digit as u8))
        .collect();
    digits
        .chunks(2)
        .map(|pair| pair[0] << 4 | pair[1])
        .collect()
}

const KEY: &str = "e793cbc379107648537183605cd361d3bb789a39";
const HEADER_HEX: &str = "0000000000000007 0000000000000000 ffffffffffffffff 0000000000000005";
const HEADER: EntryHeader = EntryHeader {
    ledger: 7,
    entry: 0,
    last_confirmed: -1,
    length: 5,
};
const HELLO: Bytes = Bytes::from_static(b"hello");

fn stored(digest: &str) -> Vec<u8> {
    from_hex(&format!("{HEADER_HEX} {digest} 68656c6c6f"))
}

fn request_bytes(request: &Request) -> Vec<u8> {
    let mut bytes = Vec::new();
    let rest = request.encode(&mut bytes).cloned();
    bytes.extend(rest.unwrap_or_default());
    bytes
}

#[test]
fn entries_have_bookkeepers_digests_and_any_damage_is_detected() {
    for (digest_type, digest) in [
        (DigestType::Crc32c, "9e3e717b"),
        (DigestType::Crc32, "00000000b9e72242"),
        (DigestType::Mac, "5a226c913843993855e07783f55a56663b0736e0"),
        (DigestType::Dummy, ""),
    ] {
        let (digester, stored) = (Digester::new(digest_type, b"secret"), stored(digest));
        assert_eq!(digester.encode(HEADER, HELLO).to_bytes(), stored);
        assert_eq!(
            digester.verify(stored.clone().into()),
            Some((HEADER, HELLO))
        );
        for at in (0..stored.len()).filter(|_| digest_type != DigestType::Dummy) {
            let mut damaged = stored.clone();
            damaged[at] ^= 1;
            assert_eq!(digester.verify(damaged.into()), None);
            assert_eq!(digester.verify(stored[..at].to_vec().into()), None);
        }
    }
}

#[test]
fn master_keys_match_bookkeeper() {
    assert_eq!(MasterKey::new(b"secret").0[..], from_hex(KEY));
    let empty = from_hex("850bf1071c5e3d8c24235676f8816ae0cbe2f14f");
    assert_eq!(MasterKey::new(b"").0[..], empty);
}

#[test]
fn requests_match_bookkeeper() {
    let master_key = MasterKey::new(b"secret");
    let entry = Digester::new(DigestType::Crc32c, b"secret").encode(HEADER, HELLO);
    let add = |recovery| Request::Add {
        master_key,
        entry: entry.clone(),
        recovery,
        high_priority: false,
    };
    let read = |ledger, entry, fence: Option<MasterKey>| Request::Read {
        ledger,
        entry,
        fence,
        high_priority: fence.is_some(),
    };
    assert_eq!(
        request_bytes(&add(false)).len(),
        ADD_OVERHEAD_BYTES + entry.size()
    );
    let add_body = format!("{KEY} {HEADER_HEX} 9e3e717b 68656c6c6f");
    for (request, hex) in [
        (add(false), format!("00000041 02010000 {add_body}")),
        (add(true), format!("00000041 02010002 {add_body}")),
        (
            read(7, 9, None),
            "00000014 02020000 0000000000000007 0000000000000009".to_owned(),
        ),
        (
            read(0x6b, LAST_ENTRY, Some(master_key)),
            format!("00000028 02020005 000000000000006b ffffffffffffffff {KEY}"),
        ),
    ] {
        let bytes = from_hex(&hex);
        assert_eq!(request_bytes(&request), bytes);
        let decoded = Request::decode(&mut bytes[..].into(), 100)
            .unwrap()
            .unwrap();
        assert_eq!(request_bytes(&decoded), bytes);
    }
}

#[test]
fn responses_match_bookkeeper_and_decode_from_any_split() {
    let ids = "0000000000000007 0000000000000000";
    let (ledger, entry) = (7, 0);
    let add = |result| Response::Add {
        ledger,
        entry,
        result,
    };
    let read = |result| Response::Read {
        ledger,
        entry,
        result,
    };
    let responses = [
        add(Ok(())),
        read(Ok(stored("9e3e717b").into())),
        add(Err(Status::FENCED)),
        read(Err(Status::NO_ENTRY)),
    ];
    let stream = from_hex(&format!(
        "00000018 02010000 00000000 {ids}
         00000041 02020000 00000000 {ids} {HEADER_HEX} 9e3e717b 68656c6c6f
         00000018 02010000 00000068 {ids}
         00000018 02020000 00000002 {ids}"
    ));
    let mut encoded = Vec::new();
    for response in &responses {
        let rest = response.encode(&mut encoded).cloned();
        encoded.extend(rest.unwrap_or_default());
    }
    assert_eq!(encoded, stream);
    for size in 1..=stream.len() {
        let (mut input, mut decoded) = (BytesMut::new(), Vec::new());
        for chunk in stream.chunks(size) {
            input.extend_from_slice(chunk);
            decoded.extend(std::iter::from_fn(|| {
                Response::decode(&mut input, 100).unwrap()
            }));
        }
        assert_eq!(decoded, responses);
    }
}

#[test]
fn malformed_frames_are_rejected() {
    for (hex, error) in [
        ("00000065", FrameError::TooLarge(101, 100)),
        ("00000003 020100", FrameError::Truncated),
        ("00000008 02010000 00000000", FrameError::Truncated),
        ("00000008 02020000 00000000", FrameError::Truncated),
        ("00000004 0a060803", FrameError::Unsupported(10, 6)),
    ] {
        let input = BytesMut::from(&from_hex(hex)[..]);
        assert_eq!(Request::decode(&mut input.clone(), 100), Err(error.clone()));
        assert_eq!(Response::decode(&mut input.clone(), 100), Err(error));
    }
}

#[test]
fn addresses_come_from_registrations_or_ids() {
    let value = b"\x32\x22\x0a\x06bookie\x10\xed\x18\x1a\x09127.0.0.1\x22\x0abookie-rpc";
    let address = Address::from_bookie_id("127.0.0.1:3181").unwrap();
    assert_eq!(address.to_registration(), value[..]);
    assert_eq!(Address::from_registration(value), Some(address));
    assert_eq!(Address::from_registration(b""), None);
    assert_eq!(Address::from_bookie_id("bookie-1"), None);
    assert_eq!(Address::from_bookie_id("[::1]:3181").unwrap().host, "::1");
}
