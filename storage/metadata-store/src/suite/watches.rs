//! Notifications.

use super::Fixture;
use crate::api::{Expect, KeyKind};

pub(super) fn changes_under_a_prefix_are_notified(fixture: &mut Fixture<'_>) {
    let (prefix, child, deep) = (
        fixture.path("w"),
        fixture.path("w/child"),
        fixture.path("w/child/deep"),
    );
    fixture.store.watch(&prefix);
    let sequential = fixture.path("w/n-");
    for path in [&prefix, &child, &deep] {
        fixture.notified.clear();
        fixture.put_persistent(path, "created");
        fixture.await_notification(path);
        settle(fixture);
        fixture.notified.clear();
        fixture.put_persistent(path, "changed");
        fixture.await_notification(path);
    }
    fixture.notified.clear();
    let written = fixture.put(&sequential, "numbered", KeyKind::Sequential);
    fixture.await_notification(&written);
    settle(fixture);
    fixture.notified.clear();
    fixture.delete(&deep);
    fixture.await_notification(&deep);
}

pub(super) fn similar_prefixes_are_not_notified(fixture: &mut Fixture<'_>) {
    let (prefix, inside) = (fixture.path("w"), fixture.path("w/in"));
    fixture.store.watch(&prefix);
    let outside = [
        fixture.path("wx"),
        fixture.path("w-x/in"),
        fixture.path("v/w"),
    ];
    for path in &outside {
        fixture.put_persistent(path, "elsewhere");
    }
    let rejected = fixture.try_put(&inside, "refused", Expect::Version(7), KeyKind::Persistent);
    assert!(rejected.is_err());
    settle(fixture);
    for path in &outside {
        assert!(
            !fixture.notified.contains(path),
            "{path} is not under {prefix}"
        );
    }
    fixture.notified.clear();
    fixture.put_persistent(&inside, "here");
    fixture.await_notification(&inside);
}

/// Lets late and duplicate notifications arrive.
fn settle(fixture: &mut Fixture<'_>) {
    for _ in 0..50 {
        fixture.execute(Vec::new());
    }
}
