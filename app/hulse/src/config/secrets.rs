//! Redaction of configuration values for display.

use super::kind::Kind;
use super::table;
use crate::escape::escape;

/// Replaces a secret.
const MASK: &str = "********";

/// The keys with the URL of a metadata store, which is refused if it holds a password.
const STORE_KEY_ENDINGS: [&str; 3] = ["StoreUrl", "ServiceUri", "Servers"];

/// Longer values are truncated.
const DISPLAY_CHARS_MAX: usize = 200;

/// Formats a value for display: masks secrets and the `data:` URLs of unknown keys, truncates long
/// values and escapes control characters.
pub fn redact(key: &str, text: &str) -> String {
    if text.is_empty() {
        String::new()
    } else if is_secret(key) || text.contains(";base64,") && table::find(key).is_none() {
        MASK.to_owned()
    } else if key == super::nats::STORAGE && text.contains(['@', '?']) {
        // The URL is refused, but it may hold a password.
        MASK.to_owned()
    } else if STORE_KEY_ENDINGS.iter().any(|end| key.ends_with(end)) && text.contains('@') {
        MASK.to_owned()
    } else {
        printable(text)
    }
}

/// Truncates and escapes untrusted text to fit on one line.
pub fn printable(text: &str) -> String {
    let mut printable = escape(&text.chars().take(DISPLAY_CHARS_MAX).collect::<String>());
    if text.chars().nth(DISPLAY_CHARS_MAX).is_some() {
        printable.push_str(&format!("... ({} bytes)", text.len()));
    }
    printable
}

/// The table marks known secrets. For unknown keys the name decides.
fn is_secret(name: &str) -> bool {
    if let Some(key) = table::find(name) {
        return key.kind == Kind::Secret;
    }
    let lower = name.to_lowercase();
    let words = [
        "password",
        "passwd",
        "secret",
        "token",
        "credential",
        "authparams",
        "authenticationparam",
        "privatekey",
        "accesskey",
    ];
    words.iter().any(|word| lower.contains(word))
}
