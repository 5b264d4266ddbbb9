//! The conformance suite for metadata stores.
//!
//! An implementation provides [`StoreUnderTest`] in its tests and calls [`run`]. A failing check
//! panics with the violated guarantee. Requests on different paths in one `execute` call may be
//! reordered, so checks only rely on per-path order.

mod children;
mod paths;
mod sequential;
mod sessions;
mod values;
mod versions;
mod watches;

use crate::api::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, OpId, Stat};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The adapter through which the suite drives a store.
pub trait StoreUnderTest {
    /// Submits requests and drives the store until all have replies. The result includes
    /// notifications. With no requests, drives the store briefly to collect late notifications.
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply>;

    /// Ends the session, by expiry or restart. Returns once a new session exists and the old
    /// ephemeral keys are deleted. Watches need not survive.
    fn end_session(&mut self);

    /// Watches a prefix.
    fn watch(&mut self, prefix: &str);

    /// The largest value size that the store supports.
    fn largest_value_bytes(&self) -> usize {
        1 << 20
    }
}

/// A named check.
type Check = (&'static str, fn(&mut Fixture<'_>));

/// In a suitable order for developing a new implementation.
const CHECKS: &[Check] = &[
    ("absent", versions::absent_key_has_no_value_or_children),
    ("versions", versions::each_write_increments_the_version),
    ("compare", versions::put_checks_the_expected_version),
    (
        "compare-delete",
        versions::delete_checks_the_expected_version,
    ),
    ("recreate", versions::a_recreated_key_starts_over),
    ("order", versions::requests_on_one_path_keep_their_order),
    ("racers", versions::one_concurrent_writer_wins),
    ("stats", versions::times_and_kind_are_kept),
    ("values", values::values_round_trip),
    ("large", values::large_value_round_trips),
    ("names", values::unusual_names_are_kept),
    ("children", children::children_are_the_names_directly_below),
    ("implied", children::a_parent_without_value_is_listed),
    ("look-alikes", children::similar_names_are_not_children),
    ("crowded", children::large_subtree_does_not_hide_siblings),
    ("conditions", versions::only_if_checks_all_conditions),
    ("many", children::many_children_are_listed),
    ("not-empty", children::key_with_children_cannot_be_deleted),
    ("sequential", sequential::numbers_are_unique_and_grow),
    (
        "sequence-number",
        sequential::bare_numbers_share_the_counter,
    ),
    ("sequential-deleted", sequential::numbers_are_not_reused),
    ("sequential-session", sequential::numbers_grow_over_sessions),
    (
        "sequential-compare",
        sequential::sequential_key_is_always_new,
    ),
    (
        "ephemeral",
        sessions::ephemeral_keys_are_deleted_with_the_session,
    ),
    ("ephemeral-kind", sessions::kind_applies_only_on_creation),
    ("ephemeral-sequential", sessions::ephemeral_sequential_keys),
    ("persistent", sessions::persistent_keys_outlive_the_session),
    ("watch", watches::changes_under_a_prefix_are_notified),
    (
        "watch-look-alikes",
        watches::similar_prefixes_are_not_notified,
    ),
    ("paths", paths::invalid_paths_are_rejected),
];

/// Runs all checks against a store that has no keys below `root` yet; each check stays below
/// `<root>/<its name>`.
///
/// # Panics
/// When the store breaks the contract.
pub fn run(store: &mut dyn StoreUnderTest, root: &str) {
    let mut next_op_id = 1;
    for (name, check) in CHECKS {
        let mut fixture = Fixture {
            store,
            root: format!("{root}/{name}"),
            next_op_id,
            notified: Vec::new(),
        };
        check(&mut fixture);
        next_op_id = fixture.next_op_id;
    }
}

/// A store, the root path of one check, and helpers.
struct Fixture<'a> {
    store: &'a mut dyn StoreUnderTest,
    root: String,
    next_op_id: OpId,
    /// Paths of `Changed` so far.
    notified: Vec<String>,
}

impl Fixture<'_> {
    /// A path under this check's root.
    fn path(&self, rest: &str) -> String {
        format!("{}/{rest}", self.root)
    }

    fn new_op_id(&mut self) -> OpId {
        self.next_op_id += 1;
        self.next_op_id
    }

    /// Executes requests and asserts that each gets exactly one reply, with no extra replies.
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> BTreeMap<OpId, MetadataReply> {
        let expected: Vec<OpId> = requests.iter().map(MetadataRequest::op_id).collect();
        let mut replies = BTreeMap::new();
        for reply in self.store.execute(requests) {
            match (reply.op_id(), reply) {
                (Some(op_id), reply) => {
                    assert!(expected.contains(&op_id), "unexpected reply {reply:?}");
                    let earlier = replies.insert(op_id, reply);
                    assert!(earlier.is_none(), "duplicate reply; also got {earlier:?}");
                }
                (None, MetadataReply::Changed { path }) => self.notified.push(path),
                (None, _) => {}
            }
        }
        let replied: Vec<OpId> = replies.keys().copied().collect();
        let mut sorted = expected;
        sorted.sort_unstable();
        assert_eq!(replied, sorted, "each request gets a reply");
        replies
    }

    fn execute_one(&mut self, request: MetadataRequest) -> MetadataReply {
        let (shown, op_id) = (format!("{request:?}"), request.op_id());
        self.execute(vec![request])
            .remove(&op_id)
            .unwrap_or_else(|| panic!("no reply to {shown}"))
    }

    fn try_get(&mut self, path: &str) -> Result<Option<(Bytes, Stat)>, MetadataError> {
        let op_id = self.new_op_id();
        match self.execute_one(MetadataRequest::Get {
            op_id,
            path: path.to_owned(),
        }) {
            MetadataReply::Got {
                path: echoed,
                result,
                ..
            } => {
                assert_eq!(echoed, path, "the reply to Get names the path");
                result
            }
            other => panic!("Get returned {other:?}"),
        }
    }

    fn get(&mut self, path: &str) -> Option<(Bytes, Stat)> {
        self.try_get(path)
            .unwrap_or_else(|e| panic!("Get of {path} failed: {e}"))
    }

    /// Value and version.
    fn read(&mut self, path: &str) -> Option<(String, i64)> {
        self.get(path)
            .map(|(value, stat)| (String::from_utf8_lossy(&value).into_owned(), stat.version))
    }

    fn try_put(
        &mut self,
        path: &str,
        value: impl Into<Bytes>,
        expect: Expect,
        kind: KeyKind,
    ) -> Result<(String, Stat), MetadataError> {
        let op_id = self.new_op_id();
        let request = MetadataRequest::Put {
            op_id,
            path: path.to_owned(),
            value: value.into(),
            expect,
            kind,
        };
        match self.execute_one(request) {
            MetadataReply::Put { result, .. } => result,
            other => panic!("Put returned {other:?}"),
        }
    }

    /// Writes unconditionally and returns the written path.
    fn put(&mut self, path: &str, value: &'static str, kind: KeyKind) -> String {
        match self.try_put(path, value, Expect::Anything, kind) {
            Ok((written, _)) => written,
            Err(e) => panic!("Put of {path} failed: {e}"),
        }
    }

    fn put_persistent(&mut self, path: &str, value: &'static str) {
        let written = self.put(path, value, KeyKind::Persistent);
        assert_eq!(written, path, "a plain key keeps its path");
    }

    fn try_delete(&mut self, path: &str, expect: Expect) -> Result<(), MetadataError> {
        let op_id = self.new_op_id();
        match self.execute_one(MetadataRequest::Delete {
            op_id,
            path: path.to_owned(),
            expect,
        }) {
            MetadataReply::Deleted {
                path: echoed,
                result,
                ..
            } => {
                assert_eq!(echoed, path, "the reply to Delete names the path");
                result
            }
            other => panic!("Delete returned {other:?}"),
        }
    }

    fn delete(&mut self, path: &str) {
        self.try_delete(path, Expect::Anything)
            .unwrap_or_else(|e| panic!("Delete of {path} failed: {e}"));
    }

    fn try_children(&mut self, path: &str) -> Result<Vec<String>, MetadataError> {
        let op_id = self.new_op_id();
        match self.execute_one(MetadataRequest::Children {
            op_id,
            path: path.to_owned(),
        }) {
            MetadataReply::Children {
                path: echoed,
                result,
                ..
            } => {
                assert_eq!(echoed, path, "the reply to Children names the path");
                result
            }
            other => panic!("Children returned {other:?}"),
        }
    }

    fn children(&mut self, path: &str) -> Vec<String> {
        self.try_children(path)
            .unwrap_or_else(|e| panic!("Children of {path} failed: {e}"))
    }

    /// Drives the store until `notified` contains this path.
    fn await_notification(&mut self, path: &str) {
        for _ in 0..1000 {
            if self.notified.iter().any(|notified| notified == path) {
                return;
            }
            self.execute(Vec::new());
        }
        panic!("no notification for {path}, which is under a watched prefix");
    }
}

fn assert_bad_version<T: std::fmt::Debug>(
    result: Result<T, MetadataError>,
    path: &str,
    when: &str,
) {
    match result {
        Err(MetadataError::BadVersion(named, _)) => {
            assert_eq!(named, path, "the error names the key")
        }
        other => panic!("{when}: expected BadVersion about {path}, got {other:?}"),
    }
}
