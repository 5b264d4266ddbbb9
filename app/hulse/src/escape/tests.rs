use super::escape;

#[test]
fn only_control_characters_are_escaped() {
    assert_eq!(
        escape("a\n\r\t\0\x1b[2J\x7f\u{9b}\u{2028}\u{202e}"),
        r"a\n\r\t\u{0}\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}"
    );
    assert_eq!(escape("größe '日本' \"👩‍🔧\""), "größe '日本' \"👩‍🔧\"");
}
