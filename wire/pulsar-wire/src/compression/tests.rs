use crate::compression::{DecompressError, decompress};
use crate::proto::CompressionType;
use std::io::Write;

const TEXT: &[u8] = b"one message, one message, one message, one message";

fn compressed(codec: CompressionType) -> Vec<u8> {
    match codec {
        CompressionType::None => TEXT.to_vec(),
        CompressionType::Lz4 => lz4_flex::block::compress(TEXT),
        CompressionType::Zlib => {
            let mut encoder =
                flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(TEXT).unwrap();
            encoder.finish().unwrap()
        }
        CompressionType::Zstd => zstd::encode_all(TEXT, 3).unwrap(),
        CompressionType::Snappy => snap::raw::Encoder::new().compress_vec(TEXT).unwrap(),
    }
}

const ALL: [CompressionType; 5] = [
    CompressionType::None,
    CompressionType::Lz4,
    CompressionType::Zlib,
    CompressionType::Zstd,
    CompressionType::Snappy,
];

#[test]
fn every_codec_round_trips() {
    for codec in ALL {
        assert_eq!(
            decompress(codec, &compressed(codec), TEXT.len()).as_deref(),
            Ok(TEXT),
            "{codec:?}"
        );
    }
}

/// As the Java client does it.
#[test]
fn unfinished_zlib_stream_is_accepted() {
    let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(TEXT).unwrap();
    encoder.flush().unwrap();
    let flushed = encoder.get_ref().clone();
    let read = |bytes: &[u8], size| decompress(CompressionType::Zlib, bytes, size);
    assert_eq!(read(&flushed, TEXT.len()).as_deref(), Ok(TEXT));
    for size in [TEXT.len() - 1, TEXT.len() + 1] {
        assert!(read(&flushed, size).is_err(), "{size}");
    }
    assert!(read(&flushed[..flushed.len() / 2], TEXT.len()).is_err());
}

/// As the Rust client does it.
#[test]
fn framed_snappy_is_accepted() {
    let mut encoder = snap::write::FrameEncoder::new(Vec::new());
    encoder.write_all(TEXT).unwrap();
    let framed = encoder.into_inner().unwrap();
    let read = |size| decompress(CompressionType::Snappy, &framed, size);
    assert_eq!(read(TEXT.len()).as_deref(), Ok(TEXT));
    assert!(read(TEXT.len() - 1).is_err());
}

#[test]
fn size_mismatch_is_rejected() {
    for codec in &ALL[1..] {
        for size in [TEXT.len() - 1, TEXT.len() + 1] {
            assert!(
                decompress(*codec, &compressed(*codec), size).is_err(),
                "{codec:?} {size}"
            );
        }
    }
}

#[test]
fn corrupt_and_oversized_payloads_are_rejected() {
    for codec in &ALL[1..] {
        assert!(
            decompress(*codec, b"\xff\xff\xff\xffnothing of the kind", TEXT.len()).is_err(),
            "{codec:?}"
        );
        assert!(decompress(*codec, b"", TEXT.len()).is_err(), "{codec:?}");
    }
    assert_eq!(
        decompress(CompressionType::Lz4, b"", usize::MAX),
        Err(DecompressError::TooLarge(usize::MAX))
    );
}
