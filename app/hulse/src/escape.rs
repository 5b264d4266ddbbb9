//! Escaping of untrusted text, such as names and properties, for terminals and logs.

/// Whether a character can end a line, control a terminal or reorder the text around it.
pub fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces unsafe characters with escapes such as `\n` and `\u{1b}`.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match is_unsafe(character) {
            true => escaped.extend(character.escape_default()),
            false => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::escape;

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(
            escape("a\n\r\t\0\x1b[2J\x7f\u{9b}\u{2028}\u{202e}"),
            r"a\n\r\t\u{0}\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}"
        );
        assert_eq!(escape("größe '日本' \"👩‍🔧\""), "größe '日本' \"👩‍🔧\"");
    }
}
