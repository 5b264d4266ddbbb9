use super::*;

#[test]
fn operations_are_named_by_verb_and_path_pattern() {
    let named = |kind, path: &str| {
        name_of(&DiskOp {
            kind,
            path: path.to_owned(),
        })
    };
    assert_eq!(
        named(OpKind::Write, "log/segments/00000012.seg"),
        "write log/segments/*.seg"
    );
    assert_eq!(
        named(OpKind::Rename, "log/MANIFEST.new"),
        "rename log/MANIFEST.new"
    );
    assert_eq!(named(OpKind::SyncDir, ""), "sync directory of the root");
}

#[test]
fn syncs_are_named_by_purpose() {
    let sync = SyncInfo {
        kind: SyncKind::Data,
        path: "metadata.redb".to_owned(),
        first_dirty_byte: Some(512),
        reaches_end: false,
        last_change: None,
    };
    assert_eq!(
        name_of_sync(&sync, false).as_deref(),
        Some("sync_data metadata.redb")
    );
    assert_eq!(
        name_of_sync(
            &SyncInfo {
                first_dirty_byte: None,
                ..sync.clone()
            },
            false
        ),
        None
    );
    let sync = SyncInfo {
        path: "log/segments/0a.seg".to_owned(),
        ..sync
    };
    let name = name_of_sync(&sync, true);
    assert_eq!(
        name.as_deref(),
        Some("sync_data log/segments/*.seg (entries) while opening")
    );
    let last_change = Some("rename segments/01.spare to segments/01.seg".to_owned());
    let sync = SyncInfo {
        kind: SyncKind::Dir,
        path: "segments".to_owned(),
        last_change,
        ..sync
    };
    let name = name_of_sync(&sync, true);
    assert_eq!(
        name.as_deref(),
        Some("sync_dir segments (rename segments/*.spare to segments/*.seg)")
    );
}
