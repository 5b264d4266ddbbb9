//! Sequential keys.

use super::{Fixture, assert_bad_version};
use crate::api::{Expect, KeyKind, MetadataReply, MetadataRequest};
use bytes::Bytes;

/// Parses the sequence number after `prefix`.
fn number(prefix: &str, written: &str) -> u64 {
    let digits = written
        .strip_prefix(prefix)
        .unwrap_or_else(|| panic!("{written} does not start with {prefix}"));
    assert!(digits.len() >= 10, "{written}: at least ten digits");
    digits
        .parse()
        .unwrap_or_else(|_| panic!("{written} does not end with a number"))
}

fn next(fixture: &mut Fixture<'_>, path: &str) -> (String, u64) {
    let written = fixture.put(path, "numbered", KeyKind::Sequential);
    let number = number(path, &written);
    (written, number)
}

pub(super) fn numbers_are_unique_and_grow(fixture: &mut Fixture<'_>) {
    let path = fixture.path("queue/item-");
    let mut last = None;
    let mut names = Vec::new();
    for _ in 0..12 {
        let (written, number) = next(fixture, &path);
        assert!(last < Some(number), "{number} after {last:?}");
        last = Some(number);
        assert_eq!(fixture.read(&written), Some(("numbered".to_owned(), 0)));
        names.push(written.rsplit('/').next().unwrap_or_default().to_owned());
    }
    let parent = fixture.path("queue");
    assert_eq!(
        fixture.children(&parent),
        names,
        "zero-padded, so they sort by number"
    );
    in_one_call(fixture, &path, last);
}

pub(super) fn bare_numbers_share_the_counter(fixture: &mut Fixture<'_>) {
    let (path, mut numbers) = (fixture.path("ids/ID-"), Vec::new());
    for _ in 0..3 {
        for _ in 0..2 {
            let put = fixture.try_put(&path, "", Expect::Absent, KeyKind::SequenceNumber);
            let (written, stat) = put.expect("a number is taken");
            assert_eq!(fixture.read(&written).is_some(), stat.ephemeral);
            numbers.push(number(&path, &written));
        }
        numbers.push(next(fixture, &path).1);
    }
    assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
}

/// Requests in one batch get distinct numbers.
fn in_one_call(fixture: &mut Fixture<'_>, path: &str, last: Option<u64>) {
    let requests = (0..8).map(|_| MetadataRequest::Put {
        op_id: fixture.new_op_id(),
        path: path.to_owned(),
        value: Bytes::new(),
        expect: Expect::Absent,
        kind: KeyKind::Sequential,
    });
    let requests = requests.collect();
    let mut numbers = Vec::new();
    for reply in fixture.execute(requests).into_values() {
        match reply {
            MetadataReply::Put { result, .. } => {
                numbers.push(Some(number(path, &result.expect("written").0)))
            }
            other => panic!("Put returned {other:?}"),
        }
    }
    assert!(
        numbers.is_sorted_by(|a, b| a < b),
        "requests on one path are numbered in order: {numbers:?}"
    );
    assert!(numbers.first().copied().flatten() > last);
}

pub(super) fn numbers_are_not_reused(fixture: &mut Fixture<'_>) {
    let path = fixture.path("queue/item-");
    let (_, first) = next(fixture, &path);
    let (second_path, second) = next(fixture, &path);
    assert!(second > first);
    fixture.delete(&second_path);
    let (third_path, third) = next(fixture, &path);
    assert!(
        third > second,
        "the number of a deleted key is not given again"
    );
    fixture.delete(&third_path);
    let other = fixture.path("queue/other-");
    let (_, fourth) = next(fixture, &other);
    assert!(fourth > third, "keys of one parent share the numbers");
}

pub(super) fn numbers_grow_over_sessions(fixture: &mut Fixture<'_>) {
    let path = fixture.path("queue/item-");
    let (written, before) = next(fixture, &path);
    fixture.delete(&written);
    fixture.store.end_session();
    let (_, after) = next(fixture, &path);
    assert!(
        after > before,
        "{after} after {before}, over the end of a session"
    );
}

pub(super) fn sequential_key_is_always_new(fixture: &mut Fixture<'_>) {
    let path = fixture.path("queue/item-");
    fixture
        .try_put(&path, "a", Expect::Absent, KeyKind::Sequential)
        .expect("never there before");
    let rejected = fixture.try_put(&path, "a", Expect::Version(0), KeyKind::Sequential);
    assert_bad_version(rejected, &path, "a sequential key expected at a version");
    let parent = fixture.path("queue");
    assert_eq!(fixture.children(&parent).len(), 1);
}
