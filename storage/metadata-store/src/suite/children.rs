//! Listing children.

use super::Fixture;
use crate::api::{Expect, MetadataError};

pub(super) fn children_are_the_names_directly_below(fixture: &mut Fixture<'_>) {
    for rest in ["b", "a", "c/deep", "c/deeper/still", "c"] {
        let path = fixture.path(rest);
        fixture.put_persistent(&path, "here");
    }
    let root = fixture.root.clone();
    assert_eq!(fixture.children(&root), ["a", "b", "c"]);
    let (deep, leaf) = (fixture.path("c"), fixture.path("a"));
    assert_eq!(fixture.children(&deep), ["deep", "deeper"]);
    assert_eq!(fixture.children(&leaf), Vec::<String>::new());
    let gone = fixture.path("b");
    fixture.delete(&gone);
    assert_eq!(fixture.children(&root), ["a", "c"]);
}

pub(super) fn a_parent_without_value_is_listed(fixture: &mut Fixture<'_>) {
    let deep = fixture.path("one/two/three");
    fixture.put_persistent(&deep, "here");
    let (root, one, two) = (
        fixture.root.clone(),
        fixture.path("one"),
        fixture.path("one/two"),
    );
    assert_eq!(fixture.children(&root), ["one"]);
    assert_eq!(fixture.children(&one), ["two"]);
    assert_eq!(fixture.children(&two), ["three"]);
    assert!(fixture.children("/").iter().any(|name| {
        root.get(1..)
            .is_some_and(|rest| rest.starts_with(name.as_str()))
    }));
}

/// `/a/b` and its children against `/a/bc`, `/a/b-c`, `/a/b!` and `/a/b0`, which sort around `/a/b/`.
pub(super) fn similar_names_are_not_children(fixture: &mut Fixture<'_>) {
    for rest in [
        "b/x",
        "b!",
        "b!/y",
        "b-c/z",
        "b.d",
        "b0",
        "bc",
        "bc/w",
        "b/x/deeper",
        "b/xx",
        "b",
    ] {
        let path = fixture.path(rest);
        fixture.put_persistent(&path, "here");
    }
    let (root, b) = (fixture.root.clone(), fixture.path("b"));
    assert_eq!(fixture.children(&b), ["x", "xx"]);
    assert_eq!(
        fixture.children(&root),
        ["b", "b!", "b-c", "b.d", "b0", "bc"]
    );
    let lone = fixture.path("bc/w");
    fixture.delete(&lone);
    let (bc, plain) = (fixture.path("bc"), fixture.path("b0"));
    fixture.delete(&bc);
    fixture.delete(&plain);
    assert_eq!(fixture.children(&root), ["b", "b!", "b-c", "b.d"]);
}

pub(super) fn many_children_are_listed(fixture: &mut Fixture<'_>) {
    let names: Vec<String> = (0..120).map(|number| format!("{number:04}")).collect();
    for name in &names {
        let path = fixture.path(&format!("all/{name}"));
        fixture.put_persistent(&path, "here");
    }
    let all = fixture.path("all");
    assert_eq!(fixture.children(&all), names);
}

/// A child with many keys of its own, between others.
pub(super) fn large_subtree_does_not_hide_siblings(fixture: &mut Fixture<'_>) {
    for number in 0..40 {
        let path = fixture.path(&format!("b/{number}/x"));
        fixture.put_persistent(&path, "here");
    }
    for rest in ["a", "b-", "b0", "c/d"] {
        let path = fixture.path(rest);
        fixture.put_persistent(&path, "here");
    }
    let root = fixture.root.clone();
    assert_eq!(fixture.children(&root), ["a", "b", "b-", "b0", "c"]);
}

pub(super) fn key_with_children_cannot_be_deleted(fixture: &mut Fixture<'_>) {
    let (parent, child) = (fixture.path("p"), fixture.path("p/c"));
    let look_alike = fixture.path("p0");
    fixture.put_persistent(&parent, "parent");
    fixture.put_persistent(&child, "child");
    fixture.put_persistent(&look_alike, "not a child");
    for expect in [Expect::Anything, Expect::Version(0)] {
        let rejected = fixture.try_delete(&parent, expect);
        assert_eq!(rejected, Err(MetadataError::NotEmpty(parent.clone())));
    }
    assert_eq!(fixture.read(&parent), Some(("parent".to_owned(), 0)));
    fixture.delete(&child);
    fixture.delete(&parent);
    assert_eq!(fixture.get(&parent), None);
}
