//! Formats received messages as lines of text.

use crate::escape::escape;
use hulse_client::{Message, MessageId};

/// Formats a message, with its line terminator. With `long`, the id, key and properties precede the
/// payload, with control characters escaped. The payload is never changed.
pub fn line(message: &Message, long: bool) -> Vec<u8> {
    let mut line = String::new();
    if long {
        line.push_str(&position(message.id()));
        if let Some(index) = message.id().batch_index() {
            line.push_str(&format!(":{index}"));
        }
        if let Some(key) = message.key() {
            line.push_str(&format!(" key={key}"));
        }
        for (key, value) in message.properties() {
            line.push_str(&format!(" {key}={value}"));
        }
        line = escape(&line);
        line.push('\t');
    }
    [line.as_bytes(), message.payload(), b"\n"].concat()
}

/// Formats the position of a message's entry as `LEDGER:ENTRY`.
pub fn position(id: MessageId) -> String {
    format!("{}:{}", id.ledger(), id.entry())
}
