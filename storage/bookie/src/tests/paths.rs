use crate::paths::{PathKind, ledger_path, path_kind};

#[test]
fn paths_match_bookkeeper() {
    for (ledger, path) in [
        (0, "/ledgers/00/0000/L0000"),
        (1, "/ledgers/00/0000/L0001"),
        (1_234_567_890, "/ledgers/12/3456/L7890"),
        (2_147_483_646, "/ledgers/21/4748/L3646"),
        (2_147_483_647, "/ledgers/000/0000/0021/4748/L3647"),
        (i64::MAX, "/ledgers/922/3372/0368/5477/L5807"),
    ] {
        assert_eq!(ledger_path(ledger), path);
        assert_eq!(path_kind(path), PathKind::Ledger(ledger));
    }
}

#[test]
fn other_paths_are_not_taken_for_ledgers() {
    for directory in [
        "/ledgers/00",
        "/ledgers/00/0000",
        "/ledgers/000/0000/0021/4748",
    ] {
        assert_eq!(path_kind(directory), PathKind::Directory, "{directory}");
    }
    for other in [
        "/ledgers",
        "/ledgers/available",
        "/ledgers/LAYOUT",
        "/ledgers/idgen-long",
        "/ledgers/00/0000/L001",
        "/ledgers/00/0000/X0001",
        "/ledgers/99/9999/L9999",
        "/ledgers/cookies/127.0.0.1:3181",
        "/else/00/0000/L0001",
        "/ledgers/922/3372/0368/5477/L5808",
    ] {
        assert_eq!(path_kind(other), PathKind::Other, "{other}");
    }
}
