//! Keys of ledgers in the metadata store, as BookKeeper's hierarchical ledger manager names them.
//!
//! Ids below 2^31-1: ten digits, split 2-4-4 (`/ledgers/00/0000/L0001`). Others: nineteen digits, split
//! 3-4-4-4-4 (`/ledgers/000/0000/0000/0000/L0001`).

/// The root of all ledger metadata.
pub const ROOT: &str = "/ledgers";

/// The parent of one key for each bookie, whether or not it is running.
pub const COOKIES: &str = "/ledgers/cookies";

/// The racks of the bookies, as `pulsar-admin bookies set-bookie-rack` writes them.
pub const RACKS: &str = "/bookies";

/// The name of the parent of the read-only bookies, among the writable ones.
pub const READ_ONLY_NAME: &str = "readonly";

/// The key that names the layout of the ledger keys under `root`.
pub fn layout(root: &str) -> String {
    format!("{root}/LAYOUT")
}

/// The parent of the writable bookies' registrations.
pub fn writable_bookies(root: &str) -> String {
    format!("{root}/available")
}

/// The parent of the read-only bookies' registrations.
pub fn read_only_bookies(root: &str) -> String {
    format!("{root}/available/{READ_ONLY_NAME}")
}

/// The parent of the sequential keys that give 31-bit ledger ids.
pub fn short_ids(root: &str) -> String {
    format!("{root}/idgen")
}

/// The parent of the generators of 63-bit ledger ids, one for each value of the high 32 bits.
pub fn long_ids(root: &str) -> String {
    format!("{root}/idgen-long")
}

/// The metadata path of a ledger under [`ROOT`].
pub fn ledger_path(ledger: i64) -> String {
    ledger_path_under(ROOT, ledger)
}

/// The metadata path of a ledger under `root`.
pub fn ledger_path_under(root: &str, ledger: i64) -> String {
    let (digits, head) = if ledger < i64::from(i32::MAX) {
        (format!("{ledger:010}"), 2)
    } else {
        (format!("{ledger:019}"), 3)
    };
    let mut path = format!("{root}/{}", &digits[..head]);
    let mut rest = &digits[head..];
    while rest.len() > 4 {
        path.push('/');
        path.push_str(&rest[..4]);
        rest = &rest[4..];
    }
    path.push_str("/L");
    path.push_str(rest);
    path
}

/// The kind of a path under [`ROOT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    /// The key of this ledger.
    Ledger(i64),
    /// May have ledgers below it.
    Directory,
    /// Something else (`available`, `LAYOUT`, ...).
    Other,
}

/// Classifies a path.
pub fn path_kind(path: &str) -> PathKind {
    let Some(relative) = path
        .strip_prefix(ROOT)
        .and_then(|rest| rest.strip_prefix('/'))
    else {
        return PathKind::Other;
    };
    let digits: String = relative.chars().filter(|c| c.is_ascii_digit()).collect();
    if relative.chars().all(|c| c.is_ascii_digit() || c == '/') {
        return match digits.len() <= 15 {
            true => PathKind::Directory,
            false => PathKind::Other,
        };
    }
    match digits.parse() {
        Ok(ledger) if ledger_path(ledger) == path => PathKind::Ledger(ledger),
        _ => PathKind::Other,
    }
}
