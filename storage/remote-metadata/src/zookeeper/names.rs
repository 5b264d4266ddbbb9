//! Escapes the characters above U+FFFF, which are valid in a path but rejected by ZooKeeper.

/// A Unicode noncharacter. It is followed by a code point as six hexadecimal digits.
const ESCAPE: char = '\u{fdd0}';

pub(super) fn encode(path: &str) -> String {
    let mut encoded = String::with_capacity(path.len());
    for c in path.chars() {
        match c == ESCAPE || c > '\u{ffff}' {
            true => encoded.push_str(&format!("{ESCAPE}{:06x}", u32::from(c))),
            false => encoded.push(c),
        }
    }
    encoded
}

pub(super) fn decode(encoded: &str) -> String {
    let mut parts = encoded.split(ESCAPE);
    let mut path = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let escaped = part.split_at_checked(6).and_then(|(digits, rest)| {
            Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, rest))
        });
        let (c, rest) = escaped.unwrap_or((ESCAPE, part));
        path.push(c);
        path.push_str(rest);
    }
    path
}
