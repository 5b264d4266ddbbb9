use hulse_model::ledger::Quorum;

use crate::DigestType;
use crate::metadata::{closed, decode, digest_type, encode, open_ledger, quorum, sealed_end};
use crate::tests::from_hex;

/// Written by BookKeeper: three bookies, closed at entry 2, 6 bytes, password "secret".
fn vector() -> Vec<u8> {
    let mut bytes = from_hex(
        "426f6f6b69654d65746164617461466f726d617456657273696f6e09330a 5d 0802 1003 1806 2002 2803 3232",
    );
    for bookie in ["127.0.0.1:3181", "127.0.0.1:3182", "127.0.0.1:3183"] {
        bytes.extend_from_slice(&[0x0a, 0x0e]);
        bytes.extend_from_slice(bookie.as_bytes());
    }
    bytes.extend(from_hex("1000 3803 4206"));
    bytes.extend_from_slice(b"secret");
    bytes.extend(from_hex("4802 5a0f 0a09"));
    bytes.extend_from_slice(b"component");
    bytes.extend(from_hex("1202"));
    bytes.extend_from_slice(b"ml");
    bytes.extend(from_hex("6000"));
    bytes
}

#[test]
fn bookkeepers_own_bytes_are_read_and_written_back() {
    let metadata = decode(&vector()).unwrap();
    assert_eq!(sealed_end(&metadata), Some((2, 6)));
    assert_eq!(metadata.segment[0].ensemble_member.len(), 3);
    assert_eq!(metadata.password.as_deref(), Some(&b"secret"[..]));
    assert_eq!(
        quorum(&metadata),
        Quorum {
            ensemble: 3,
            write: 2,
            ack: 2
        }
    );
    assert_eq!(digest_type(&metadata), Some(DigestType::Crc32c));
    assert_eq!(encode(&metadata), vector());
}

#[test]
fn a_ledger_opens_and_closes() {
    let replication = Quorum {
        ensemble: 3,
        write: 2,
        ack: 1,
    };
    let ensemble = ["a", "b", "c"].map(String::from).to_vec();
    let custom = vec![("a".into(), b"b".to_vec())];
    let open = open_ledger(replication, ensemble, DigestType::Mac, b"", custom);
    assert_eq!(quorum(&open), replication);
    assert_eq!(digest_type(&open), Some(DigestType::Mac));
    assert_eq!(sealed_end(&open), None);
    assert_eq!(decode(&encode(&open)), Ok(open.clone()));
    let sealed = closed(open, 41, 1000);
    assert_eq!(
        sealed_end(&decode(&encode(&sealed)).unwrap()),
        Some((41, 1000))
    );
}

#[test]
fn other_versions_and_truncated_metadata_are_rejected() {
    let text = decode(b"BookieMetadataFormatVersion\t2\nquorumSize: 1").unwrap_err();
    assert!(text.contains("Version\\t2"), "{text}");
    assert!(decode(b"").is_err());
    for cut in 31..vector().len() {
        assert!(decode(&vector()[..cut]).is_err(), "cut to {cut} bytes");
    }
}
