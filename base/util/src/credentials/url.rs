//! The `file:` and `data:` URLs by which Pulsar's settings name keys. Errors never quote the URL,
//! which may be the key itself.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use std::io;
use std::path::PathBuf;

/// Reads a `file:` or `data:` URL. `None` if `text` is neither.
pub fn read(text: &str) -> Option<io::Result<Vec<u8>>> {
    match text.strip_prefix("data:") {
        Some(rest) => Some(decode_data(rest)),
        None => file_path(text).map(|path| crate::text_file::read_bytes(&path)),
    }
}

/// The path of `file:///absolute`, `file:/absolute`, `file:relative` or `file://relative`.
pub fn file_path(text: &str) -> Option<PathBuf> {
    let rest = text.strip_prefix("file:")?;
    let path = match rest.strip_prefix("//") {
        Some(path) if path.starts_with("localhost/") => path.trim_start_matches("localhost"),
        Some(path) => path,
        None => rest,
    };
    Some(PathBuf::from(
        &*percent_decode_str(path).decode_utf8_lossy(),
    ))
}

/// Decodes standard base64, with or without padding.
pub fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let text = text.trim().trim_end_matches('=');
    let padding = "=".repeat(text.len().next_multiple_of(4) - text.len());
    STANDARD.decode(format!("{text}{padding}")).ok()
}

fn decode_data(rest: &str) -> io::Result<Vec<u8>> {
    let Some((media_type, data)) = rest.split_once(',') else {
        return Err(io::Error::other("the data: URL has no comma"));
    };
    if media_type.ends_with(";base64") {
        decode_base64(data).ok_or_else(|| io::Error::other("the data: URL is not valid base64"))
    } else {
        // As in Pulsar, percent signs are not decoded.
        Ok(data.as_bytes().to_vec())
    }
}
