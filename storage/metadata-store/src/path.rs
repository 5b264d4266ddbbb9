//! Path validation, subtree ranges and sequential key names.
//!
//! A valid path must be accepted by every backend, so the character rules follow the strictest one,
//! ZooKeeper (`PathUtils`).

use crate::api::MetadataError;

/// The longest path, in bytes. ZooKeeper has no such limit of its own; ours keeps a key well below a page run.
pub const MAX_PATH_BYTES: usize = 8192;

/// Digits of a sequential key's number; a number that needs more gets more.
pub const SEQUENCE_DIGITS: usize = 10;

/// Validates a key path: a leading `/`, no trailing `/`, no empty, `.` or `..` segment, no
/// forbidden character, and at most [`MAX_PATH_BYTES`].
pub fn check_key(path: &str) -> Result<(), MetadataError> {
    if path == "/" {
        return bad_path(path, "the root holds no value");
    }
    check_syntax(path)
}

/// Like [`check_key`], but also accepts the root `/`.
pub fn check_parent(path: &str) -> Result<(), MetadataError> {
    if path == "/" {
        Ok(())
    } else {
        check_syntax(path)
    }
}

fn check_syntax(path: &str) -> Result<(), MetadataError> {
    if path.len() > MAX_PATH_BYTES {
        let shown: String = path.chars().take(64).collect();
        return bad_path(
            &format!("{shown}…"),
            &format!(
                "{} bytes long, at most {MAX_PATH_BYTES} are allowed",
                path.len()
            ),
        );
    }
    let Some(relative) = path.strip_prefix('/') else {
        return bad_path(path, "it does not start with '/'");
    };
    for segment in relative.split('/') {
        match segment {
            "" => return bad_path(path, "it has an empty name between or after slashes"),
            "." | ".." => return bad_path(path, "names '.' and '..' are not allowed"),
            _ => {}
        }
    }
    match path.chars().find(|c| is_forbidden(*c)) {
        Some(c) => bad_path(
            &path.escape_debug().to_string(),
            &format!("character U+{:04X} is not allowed", u32::from(c)),
        ),
        None => Ok(()),
    }
}

/// Control characters, the private-use area and the specials block, as in ZooKeeper.
fn is_forbidden(c: char) -> bool {
    c.is_control() || matches!(c, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..='\u{ffff}')
}

fn bad_path(path: &str, reason: &str) -> Result<(), MetadataError> {
    Err(MetadataError::BadPath(path.to_owned(), reason.to_owned()))
}

/// The parent of a valid path; `/` for a top-level path.
#[must_use]
pub fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(at) if at > 0 => path.get(..at).unwrap_or("/"),
        _ => "/",
    }
}

/// Whether `path` is `root` or lies below it.
#[must_use]
pub fn is_within(path: &str, root: &str) -> bool {
    let rest = path.strip_prefix(root);
    rest.is_some_and(|rest| root == "/" || rest.is_empty() || rest.starts_with('/'))
}

/// The common prefix of all keys under `path`.
#[must_use]
pub fn subtree_prefix(path: &str) -> String {
    if path == "/" {
        "/".to_owned()
    } else {
        format!("{path}/")
    }
}

/// The first string after all keys below `path`, in byte order (`0` follows `/`).
#[must_use]
pub fn subtree_end(path: &str) -> String {
    if path == "/" {
        "0".to_owned()
    } else {
        format!("{path}0")
    }
}

/// The path of a sequential key: the number with [`SEQUENCE_DIGITS`] digits appended, like ZooKeeper's `%010d`.
#[must_use]
pub fn sequential(path: &str, number: u64) -> String {
    format!("{path}{number:0width$}", width = SEQUENCE_DIGITS)
}

#[cfg(test)]
mod tests;
