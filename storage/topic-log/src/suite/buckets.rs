//! Bucket persistence.

use super::fixture::Fixture;
use bytes::Bytes;
use hulse_events::log::{BucketId, SavedBucket};
use hulse_events::{LogContents, LogReply, LogRequest};

fn write(fixture: &mut Fixture<'_>, blocks: &[&'static str]) -> BucketId {
    let op_id = fixture.new_op_id();
    let request = LogRequest::WriteBucket {
        op_id,
        blocks: blocks.iter().copied().map(Bytes::from).collect(),
    };
    match fixture.request(request) {
        LogReply::BucketWritten {
            op_id: reply_id,
            result: Ok(bucket),
        } if reply_id == op_id => bucket,
        other => panic!("a bucket is stored: {other:?}"),
    }
}

fn read(fixture: &mut Fixture<'_>, bucket: BucketId, block: u32) -> Option<Bytes> {
    let op_id = fixture.new_op_id();
    let request = LogRequest::ReadBlock {
        op_id,
        bucket,
        block,
    };
    match fixture.request(request) {
        LogReply::BlockRead {
            op_id: reply_id,
            result,
        } if reply_id == op_id => result.ok(),
        other => panic!("unexpected reply to a block read: {other:?}"),
    }
}

fn reopen_buckets(fixture: &mut Fixture<'_>) -> Vec<SavedBucket> {
    match fixture.open(false) {
        LogReply::Opened(log) => {
            let LogContents {
                buckets,
                properties,
                ..
            } = *log;
            assert_eq!(properties, [], "buckets do not appear as topic properties");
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

pub(super) fn buckets_survive_close_and_crash(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    fixture.append(&["entry"]);
    let one = write(fixture, &["a", "b", "c"]);
    let other = write(fixture, &["x"]);
    let expected = [saved(one, 3, "c"), saved(other, 1, "x")];
    for is_crash in [false, true] {
        for (block, text) in ["a", "b", "c"].into_iter().enumerate() {
            assert_eq!(read(fixture, one, block as u32), Some(text.into()));
        }
        assert_eq!(read(fixture, one, 3), None, "it has no such block");
        match is_crash {
            true => fixture.logs.crash(),
            false => fixture.close(),
        }
        assert_eq!(reopen_buckets(fixture), expected);
    }
    assert_eq!(
        fixture.read_all().len(),
        1,
        "buckets do not appear as entries"
    );
}

pub(super) fn a_deleted_bucket_is_not_recovered(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let one = write(fixture, &["a"]);
    let other = write(fixture, &["b"]);
    let topic = fixture.topic.clone();
    let buckets = vec![one];
    let request = LogRequest::DeleteBuckets { buckets };
    fixture.logs.submit(&topic, request);
    assert_eq!(read(fixture, one, 0), None);
    assert_eq!(read(fixture, other, 0), Some("b".into()));
    fixture.close();
    assert_eq!(reopen_buckets(fixture), [saved(other, 1, "b")]);
}
