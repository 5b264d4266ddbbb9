//! Entry notation: `"payload"`, `zeros 100` (a payload of that size) or `hex 0e01...`. Optional
//! flags: `no-checksum`, `bad-checksum`, `batch=3`, `chunk`, `txn`, `marker`, `broker-metadata`.

use bytes::{BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::MessageMetadata;

pub fn parse(line: &str, sequence_id: u64) -> Bytes {
    if let Some(hex) = line.strip_prefix("hex ") {
        return from_hex(hex).into();
    }
    let (payload, flags) = match line.strip_prefix("zeros ") {
        Some(line) => {
            let (size, flags) = line.split_once(' ').unwrap_or((line, ""));
            (vec![0; size.parse().expect("a size")], flags)
        }
        None => {
            let quoted = line
                .strip_prefix('"')
                .and_then(|line| line.split_once('"'))
                .expect("a payload in quotes");
            (quoted.0.as_bytes().to_vec(), quoted.1)
        }
    };
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let batch = flags
        .iter()
        .find_map(|flag| flag.strip_prefix("batch="))
        .map(|size| size.parse().expect("a size"));
    let is_chunk = flags.contains(&"chunk");
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(1),
        num_messages_in_batch: batch,
        txnid_most_bits: flags.contains(&"txn").then_some(1),
        uuid: is_chunk.then(|| "p-0".to_owned()),
        chunk_id: is_chunk.then_some(1),
        num_chunks_from_msg: is_chunk.then_some(2),
        marker_type: flags.contains(&"marker").then_some(13),
        ..Default::default()
    };
    let entry = encode_entry(&metadata, &payload);
    let mut out = BytesMut::new();
    if flags.contains(&"broker-metadata") {
        out.put_slice(&[0x0e, 0x02, 0, 0, 0, 0]);
    }
    match () {
        () if flags.contains(&"no-checksum") => out.put_slice(&entry[6..]),
        () if flags.contains(&"bad-checksum") => {
            out.put_slice(&entry[..5]);
            out.put_u8(!entry[5]);
            out.put_slice(&entry[6..]);
        }
        () => out.put_slice(&entry),
    }
    out.freeze()
}

pub fn print(entry: &[u8]) -> String {
    let Ok(headers) = EntryHeaders::parse(entry) else {
        return format!("{} unreadable bytes", entry.len());
    };
    let mut out = match std::str::from_utf8(headers.payload) {
        Ok(text) if text.len() < 50 => format!("{text:?}"),
        _ => format!("{} bytes", headers.payload.len()),
    };
    out += match (headers.checksum, headers.verify_checksum()) {
        (None, _) => " no-checksum",
        (Some(_), Err(_)) => " bad-checksum",
        (Some(_), Ok(())) => "",
    };
    if let Ok(Some(count)) = peek(headers.metadata).map(|metadata| metadata.num_messages_in_batch) {
        out += &format!(" batch={count}");
    }
    out
}

pub fn from_hex(hex: &str) -> Vec<u8> {
    let digits: Vec<u32> = hex
        .chars()
        .map(|digit| digit.to_digit(16).expect("hexadecimal digits"))
        .collect();
    digits
        .chunks(2)
        .map(|pair| (pair[0] * 16 + pair[1]) as u8)
        .collect()
}
