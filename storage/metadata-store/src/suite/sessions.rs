//! Ephemeral keys.

use super::Fixture;
use crate::api::{Expect, KeyKind};

pub(super) fn ephemeral_keys_are_deleted_with_the_session(fixture: &mut Fixture<'_>) {
    let (bound, beside) = (fixture.path("owner/bound"), fixture.path("owner/stays"));
    let (_, stat) = fixture
        .try_put(&bound, "me", Expect::Absent, KeyKind::Ephemeral)
        .expect("written");
    assert!(stat.ephemeral);
    assert_eq!(stat.version, 0);
    fixture.put_persistent(&beside, "kept");
    assert!(
        fixture
            .get(&bound)
            .expect("there while the session lasts")
            .1
            .ephemeral
    );
    fixture.store.end_session();
    assert_eq!(fixture.get(&bound), None, "gone with its session");
    let parent = fixture.path("owner");
    assert_eq!(fixture.children(&parent), ["stays"]);
    let (_, again) = fixture
        .try_put(&bound, "me again", Expect::Absent, KeyKind::Ephemeral)
        .expect("free again");
    assert_eq!(again.version, 0);
    fixture.delete(&bound);
    fixture.store.end_session();
    assert_eq!(fixture.get(&bound), None);
}

pub(super) fn kind_applies_only_on_creation(fixture: &mut Fixture<'_>) {
    let (bound, kept) = (fixture.path("bound"), fixture.path("kept"));
    fixture.put(&bound, "1", KeyKind::Ephemeral);
    fixture.put(&kept, "1", KeyKind::Persistent);
    let (_, stat) = fixture
        .try_put(&bound, "2", Expect::Version(0), KeyKind::Persistent)
        .expect("written");
    assert!(stat.ephemeral, "a write does not unbind a key");
    let (_, stat) = fixture
        .try_put(&kept, "2", Expect::Version(0), KeyKind::Ephemeral)
        .expect("written");
    assert!(!stat.ephemeral, "a write does not bind a key");
    fixture.store.end_session();
    assert_eq!(fixture.get(&bound), None);
    assert_eq!(fixture.read(&kept), Some(("2".to_owned(), 1)));
}

pub(super) fn ephemeral_sequential_keys(fixture: &mut Fixture<'_>) {
    let path = fixture.path("candidates/n-");
    let first = fixture.put(&path, "me", KeyKind::EphemeralSequential);
    assert_ne!(first, path);
    assert!(fixture.get(&first).expect("there").1.ephemeral);
    fixture.store.end_session();
    assert_eq!(fixture.get(&first), None);
    let second = fixture.put(&path, "me", KeyKind::EphemeralSequential);
    assert!(second > first, "{second} after {first}");
    fixture.delete(&second);
}

/// Deleting and recreating a key can change its kind.
pub(super) fn persistent_keys_outlive_the_session(fixture: &mut Fixture<'_>) {
    let (unbound, rewritten) = (fixture.path("unbound"), fixture.path("rewritten"));
    fixture.put(&unbound, "1", KeyKind::Ephemeral);
    fixture.delete(&unbound);
    fixture.put_persistent(&unbound, "2");
    for value in ["1", "2", "3"] {
        fixture.put_persistent(&rewritten, value);
    }
    let before = fixture.get(&rewritten);
    fixture.store.end_session();
    assert_eq!(
        fixture.read(&unbound),
        Some(("2".to_owned(), 0)),
        "the key was recreated as persistent"
    );
    assert_eq!(
        fixture.get(&rewritten),
        before,
        "value, version and times outlive the session"
    );
}
