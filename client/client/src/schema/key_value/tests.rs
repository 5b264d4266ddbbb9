use super::*;
use crate::schema::{Int16, Utf8};

#[test]
fn malformed_pairs_are_errors() {
    let schema = KeyValue::inline(Utf8, Int16);
    let decode = |bytes: &'static [u8]| schema.decode(&bytes.into(), None);
    let pair = decode(b"\xff\xff\xff\xff\0\0\0\x02\x01\x02");
    assert_eq!(pair, Ok((None, Some(258))));
    for bytes in [
        &b""[..],
        b"\0\0\0\x01k",
        b"\x7f\0\0\0k",
        b"\xff\0\0\0\0\0\0\0",
    ] {
        assert!(decode(bytes).is_err(), "{bytes:?}");
    }
    let error = decode(b"\0\0\0\0\0\0\0\x01v").unwrap_err().to_string();
    assert_eq!(error, "value: the payload has 1 bytes, but INT16 has 2");
    let nested = KeyValue::inline(Utf8, KeyValue::separated(Utf8, Utf8));
    assert!(nested.encode(&(None, Some((None, None)))).is_err());
}
