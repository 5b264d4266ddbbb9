//! Path validation.

use super::Fixture;
use crate::api::{Expect, KeyKind, MetadataError};
use crate::path::MAX_PATH_BYTES;

pub(super) fn invalid_paths_are_rejected(fixture: &mut Fixture<'_>) {
    let root = fixture.root.clone();
    let bad = [
        String::new(),
        "//".to_owned(),
        root.get(1..).unwrap_or_default().to_owned(),
        format!("{root}/"),
        format!("{root}//a"),
        format!("{root}/a/"),
        format!("{root}/./a"),
        format!("{root}/a/.."),
        format!("{root}/a\0"),
        format!("{root}/a\n"),
        format!("{root}/\u{7f}"),
        format!("{root}/\u{e000}"),
        format!("{root}/\u{ffff}"),
        format!("{root}/{}", "x".repeat(MAX_PATH_BYTES)),
    ];
    for path in bad {
        for kind in [KeyKind::Persistent, KeyKind::Sequential] {
            assert_bad_path(fixture.try_put(&path, "x", Expect::Anything, kind), &path);
        }
        assert_bad_path(fixture.try_get(&path), &path);
        assert_bad_path(fixture.try_delete(&path, Expect::Anything), &path);
        assert_bad_path(fixture.try_children(&path), &path);
    }
    assert_bad_path(fixture.try_get("/"), "/");
    assert_bad_path(
        fixture.try_put("/", "x", Expect::Anything, KeyKind::Persistent),
        "/",
    );
    assert_bad_path(fixture.try_delete("/", Expect::Anything), "/");
    assert_eq!(
        fixture.children(&root),
        Vec::<String>::new(),
        "nothing was written"
    );
    let longest = format!("{root}/{}", "x".repeat(MAX_PATH_BYTES - root.len() - 1));
    fixture.put_persistent(&longest, "fits");
    assert_eq!(fixture.read(&longest), Some(("fits".to_owned(), 0)));
}

fn assert_bad_path<T: std::fmt::Debug>(result: Result<T, MetadataError>, path: &str) {
    let shown: String = path.chars().take(80).collect();
    match result {
        Err(MetadataError::BadPath(_, reason)) => {
            assert!(!reason.is_empty(), "{shown:?}: the error gives a reason")
        }
        other => panic!("{shown:?} is invalid, got {other:?}"),
    }
}
