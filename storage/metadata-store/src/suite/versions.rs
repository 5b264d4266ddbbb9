//! Compare-and-set, versions, order.

use super::{Fixture, assert_bad_version};
use crate::api::{Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use bytes::Bytes;

pub(super) fn absent_key_has_no_value_or_children(fixture: &mut Fixture<'_>) {
    let path = fixture.path("nobody");
    assert_eq!(fixture.get(&path), None);
    assert_eq!(
        fixture.children(&path),
        Vec::<String>::new(),
        "a path that does not exist has no children"
    );
}

pub(super) fn each_write_increments_the_version(fixture: &mut Fixture<'_>) {
    let path = fixture.path("key");
    for (version, value) in ["a", "b", "c", "c"].into_iter().enumerate() {
        let (written, stat) = fixture
            .try_put(&path, value, Expect::Anything, KeyKind::Persistent)
            .expect("written");
        assert_eq!(written, path);
        let version = i64::try_from(version).expect("small");
        assert_eq!(
            stat.version, version,
            "0 when created, one more with every write, also of the same value"
        );
        assert_eq!(fixture.read(&path), Some((value.to_owned(), version)));
    }
}

/// Number of writes before the check; 0 means that the key is absent.
const PRIOR_WRITES: [i64; 3] = [0, 1, 3];
const EXPECTATIONS: [Expect; 6] = [
    Expect::Anything,
    Expect::Absent,
    Expect::Version(0),
    Expect::Version(1),
    Expect::Version(2),
    Expect::Version(-1),
];

fn is_met(expect: Expect, writes: i64) -> bool {
    match expect {
        Expect::Anything => true,
        Expect::Absent => writes == 0,
        Expect::Version(version) => writes > 0 && version == writes - 1,
    }
}

/// Creates a key by writing it `writes` times.
fn prepare(fixture: &mut Fixture<'_>, what: &str, writes: i64, number: usize) -> String {
    let path = fixture.path(&format!("{what}-{writes}-{number}"));
    for _ in 0..writes {
        fixture.put_persistent(&path, "old");
    }
    path
}

pub(super) fn put_checks_the_expected_version(fixture: &mut Fixture<'_>) {
    for writes in PRIOR_WRITES {
        for (number, expect) in EXPECTATIONS.into_iter().enumerate() {
            let path = prepare(fixture, "put", writes, number);
            let before = fixture.read(&path);
            let result = fixture.try_put(&path, "new", expect, KeyKind::Persistent);
            if is_met(expect, writes) {
                let (_, stat) =
                    result.unwrap_or_else(|e| panic!("{writes} writes, expecting {expect}: {e}"));
                assert_eq!(stat.version, writes);
                assert_eq!(fixture.read(&path), Some(("new".to_owned(), writes)));
            } else {
                assert_bad_version(
                    result,
                    &path,
                    &format!("{writes} writes, expecting {expect}"),
                );
                assert_eq!(
                    fixture.read(&path),
                    before,
                    "a rejected write changes nothing"
                );
            }
        }
    }
}

pub(super) fn delete_checks_the_expected_version(fixture: &mut Fixture<'_>) {
    for writes in PRIOR_WRITES {
        for (number, expect) in EXPECTATIONS.into_iter().enumerate() {
            let path = prepare(fixture, "delete", writes, number);
            let before = fixture.read(&path);
            let result = fixture.try_delete(&path, expect);
            if is_met(expect, writes) {
                result.unwrap_or_else(|e| panic!("{writes} writes, expecting {expect}: {e}"));
                assert_eq!(fixture.read(&path), None);
            } else {
                assert_bad_version(
                    result,
                    &path,
                    &format!("{writes} writes, expecting {expect}"),
                );
                assert_eq!(
                    fixture.read(&path),
                    before,
                    "a rejected delete changes nothing"
                );
            }
        }
    }
}

pub(super) fn only_if_checks_all_conditions(fixture: &mut Fixture<'_>) {
    let (path, other) = (fixture.path("key"), fixture.path("other"));
    let (parent, child) = (fixture.path("parent"), fixture.path("parent/child"));
    let key = |expect| Condition::Key(other.clone(), expect);
    let empty = || Condition::NoChildren(parent.clone());
    let put = |fixture: &mut Fixture<'_>, conditions: Vec<Condition>| {
        let change = MetadataRequest::Put {
            op_id: fixture.new_op_id(),
            path: path.clone(),
            value: Bytes::from_static(b"new"),
            expect: Expect::Anything,
            kind: KeyKind::Persistent,
        };
        let change = Box::new(change);
        match fixture.execute_one(MetadataRequest::OnlyIf { conditions, change }) {
            MetadataReply::Put { result, .. } => result.map(|(_, stat)| stat.version),
            other => panic!("Put returned {other:?}"),
        }
    };
    assert_eq!(put(fixture, vec![key(Expect::Absent), empty()]), Ok(0));
    fixture.put_persistent(&other, "there");
    let rejected = put(fixture, vec![empty(), key(Expect::Absent)]);
    assert_bad_version(rejected, &other, "the other key is there");
    assert_eq!(put(fixture, vec![key(Expect::Version(0)), empty()]), Ok(1));
    fixture.put_persistent(&child, "there");
    let rejected = put(fixture, vec![key(Expect::Version(0)), empty()]);
    assert_eq!(rejected, Err(MetadataError::NotEmpty(parent.clone())));
    let kept = fixture.read(&path);
    assert_eq!(
        kept,
        Some(("new".to_owned(), 1)),
        "a rejected write changes nothing"
    );
}

pub(super) fn a_recreated_key_starts_over(fixture: &mut Fixture<'_>) {
    let path = fixture.path("key");
    fixture.put_persistent(&path, "first life");
    fixture.put_persistent(&path, "first life, again");
    fixture.delete(&path);
    let (_, stat) = fixture
        .try_put(&path, "second life", Expect::Absent, KeyKind::Persistent)
        .expect("absent again");
    assert_eq!(stat.version, 0);
    assert_eq!(fixture.read(&path), Some(("second life".to_owned(), 0)));
}

/// A burst on one path in one call: each step sees the one before it.
pub(super) fn requests_on_one_path_keep_their_order(fixture: &mut Fixture<'_>) {
    let path = fixture.path("key");
    let put = |op_id, expect| {
        let value = Bytes::from(format!("{op_id}"));
        MetadataRequest::Put {
            op_id,
            path: path.clone(),
            value,
            expect,
            kind: KeyKind::Persistent,
        }
    };
    let first = fixture.new_op_id();
    fixture.next_op_id += 5;
    let replies = fixture.execute(vec![
        put(first, Expect::Absent),
        put(first + 1, Expect::Version(0)),
        MetadataRequest::Get {
            op_id: first + 2,
            path: path.clone(),
        },
        MetadataRequest::Delete {
            op_id: first + 3,
            path: path.clone(),
            expect: Expect::Version(1),
        },
        put(first + 4, Expect::Absent),
    ]);
    for (op_id, reply) in replies {
        match reply {
            MetadataReply::Put { result, .. } => {
                drop(result.expect("each write finds what the one before left"))
            }
            MetadataReply::Deleted { result, .. } => {
                result.expect("the delete finds the second write")
            }
            MetadataReply::Got { result, .. } => {
                let (value, stat) = result.expect("read").expect("there");
                assert_eq!(
                    (value, stat.version),
                    (Bytes::from(format!("{}", first + 1)), 1),
                    "operation {op_id}"
                );
            }
            other => panic!("unexpected {other:?}"),
        }
    }
    assert_eq!(fixture.read(&path), Some((format!("{}", first + 4), 0)));
}

pub(super) fn one_concurrent_writer_wins(fixture: &mut Fixture<'_>) {
    let path = fixture.path("key");
    fixture.put_persistent(&path, "start");
    let writers: Vec<MetadataRequest> = (0..10)
        .map(|_| MetadataRequest::Put {
            op_id: fixture.new_op_id(),
            path: path.clone(),
            value: Bytes::from_static(b"won"),
            expect: Expect::Version(0),
            kind: KeyKind::Persistent,
        })
        .collect();
    let replies = fixture.execute(writers);
    let winners = replies
        .values()
        .filter(|reply| matches!(reply, MetadataReply::Put { result: Ok(_), .. }));
    assert_eq!(
        winners.count(),
        1,
        "of many writers that expect one version, one wins"
    );
    assert_eq!(fixture.read(&path), Some(("won".to_owned(), 1)));
}

pub(super) fn times_and_kind_are_kept(fixture: &mut Fixture<'_>) {
    let path = fixture.path("key");
    let (_, created) = fixture
        .try_put(&path, "a", Expect::Absent, KeyKind::Persistent)
        .expect("written");
    assert!(!created.ephemeral);
    assert_eq!(
        fixture.get(&path).expect("there").1,
        created,
        "Put and Get return the same stat"
    );
    let (_, written) = fixture
        .try_put(&path, "b", Expect::Anything, KeyKind::Persistent)
        .expect("written");
    assert_eq!(
        written.created_ms, created.created_ms,
        "a write keeps the time of creation"
    );
    assert_eq!(fixture.get(&path).expect("there").1, written);
}
