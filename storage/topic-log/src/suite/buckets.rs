//! Keeping buckets.

use super::bench::Bench;
use bytes::Bytes;
use hulse_events::log::{BucketId, SavedBucket};
use hulse_events::{LogReply, LogRequest};

fn write(bench: &mut Bench<'_>, blocks: &[&'static str]) -> BucketId {
    let ticket = bench.ticket();
    let request = LogRequest::WriteBucket {
        ticket,
        blocks: blocks.iter().copied().map(Bytes::from).collect(),
    };
    match bench.ask(request) {
        LogReply::BucketWritten {
            ticket: of,
            result: Ok(bucket),
        } if of == ticket => bucket,
        other => panic!("a bucket is kept: {other:?}"),
    }
}

fn read(bench: &mut Bench<'_>, bucket: BucketId, block: u32) -> Option<Bytes> {
    let ticket = bench.ticket();
    let request = LogRequest::ReadBlock {
        ticket,
        bucket,
        block,
    };
    match bench.ask(request) {
        LogReply::BlockRead { ticket: of, result } if of == ticket => result.ok(),
        other => panic!("a read of a block is answered: {other:?}"),
    }
}

fn when_opened(bench: &mut Bench<'_>) -> Vec<SavedBucket> {
    match bench.open(false) {
        LogReply::Opened {
            buckets,
            properties,
            ..
        } => {
            assert_eq!(properties, [], "they are no properties of the topic");
            buckets
        }
        other => panic!("the log opens again: {other:?}"),
    }
}

fn saved(bucket: BucketId, blocks: u32, last: &'static str) -> SavedBucket {
    SavedBucket {
        bucket,
        blocks,
        last: last.into(),
    }
}

pub(super) fn a_bucket_comes_back_as_it_was_written(bench: &mut Bench<'_>) {
    bench.opened();
    bench.append(&["entry"]);
    let one = write(bench, &["a", "b", "c"]);
    let other = write(bench, &["x"]);
    let expected = [saved(one, 3, "c"), saved(other, 1, "x")];
    for is_crash in [false, true] {
        for (block, text) in ["a", "b", "c"].into_iter().enumerate() {
            assert_eq!(read(bench, one, block as u32), Some(text.into()));
        }
        assert_eq!(read(bench, one, 3), None, "it has no such block");
        match is_crash {
            true => bench.logs.crash(),
            false => bench.close(),
        }
        assert_eq!(when_opened(bench), expected);
    }
    assert_eq!(bench.read_all().len(), 1, "they are no entries either");
}

pub(super) fn a_bucket_goes_when_it_is_forgotten(bench: &mut Bench<'_>) {
    bench.opened();
    let one = write(bench, &["a"]);
    let other = write(bench, &["b"]);
    let topic = bench.topic.clone();
    let buckets = vec![one];
    let request = LogRequest::ForgetBuckets { buckets };
    bench.logs.submit(&topic, request);
    assert_eq!(read(bench, one, 0), None);
    assert_eq!(read(bench, other, 0), Some("b".into()));
    bench.close();
    assert_eq!(when_opened(bench), [saved(other, 1, "b")]);
}
