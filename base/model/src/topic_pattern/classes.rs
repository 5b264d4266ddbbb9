//! The character classes of `java.util.regex`. The Unicode tables are those of `regex-syntax`.

use super::tree::Case;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// Java's POSIX classes: the name, the default set, and the set under `(?U)` or with the prefix
/// `Is`.
const POSIX: [(&str, &str, &str); 14] = [
    ("Lower", "a-z", r"\p{Lowercase}"),
    ("Upper", "A-Z", r"\p{Uppercase}"),
    ("ASCII", "[:ascii:]", "[:ascii:]"),
    ("Alpha", "a-zA-Z", r"\p{Alphabetic}"),
    ("Digit", "0-9", r"\d"),
    ("Alnum", "a-zA-Z0-9", r"\p{Alphabetic}\d"),
    ("Punct", "[:punct:]", r"\pP"),
    ("Graph", "[:graph:]", r"^\pZ\p{Cc}\p{Cn}"),
    ("Print", "[:print:]", r"^\p{Zl}\p{Zp}\p{Cc}\p{Cn}"),
    ("Blank", "[:blank:]", r"\p{Zs}\t"),
    ("Cntrl", "[:cntrl:]", r"\p{Cc}"),
    ("XDigit", "[:xdigit:]", r"\d\p{Hex_Digit}"),
    ("Space", "[:space:]", r"\s"),
    ("Word", "[:word:]", r"\w"),
];

/// The characters from `first` to `last`.
pub(super) fn range(first: char, last: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(first, last)])
}

/// The set of these characters.
pub(super) fn any_of(characters: &str) -> ClassUnicode {
    ClassUnicode::new(characters.chars().map(|it| ClassUnicodeRange::new(it, it)))
}

/// The complement of the set if `is_negated`.
pub(super) fn negate_if(is_negated: bool, mut class: ClassUnicode) -> ClassUnicode {
    if is_negated {
        class.negate();
    }
    class
}

/// Adds the other case of the letters that `case` selects.
pub(super) fn fold(case: Case, mut class: ClassUnicode) -> ClassUnicode {
    match case {
        Case::Sensitive => {}
        Case::IgnoreUnicode => class.case_fold_simple(),
        Case::IgnoreAscii => {
            let mut letters = class.clone();
            letters.intersect(&range('A', 'z'));
            letters.case_fold_simple();
            letters.intersect(&range('A', 'z'));
            class.union(&letters);
        }
    }
    class
}

/// `\d`, `\s`, `\w`, `\h`, `\v`, or their complements in upper case.
pub(super) fn predefined(letter: char, is_unicode: bool) -> Option<ClassUnicode> {
    let class = match letter.to_ascii_lowercase() {
        'd' => posix("Digit", is_unicode),
        's' => posix("Space", is_unicode),
        'w' => posix("Word", is_unicode),
        'h' => from_syntax(r"\p{Zs}\t\x{180e}"),
        'v' => from_syntax(r"\n-\r\x85\x{2028}\x{2029}"),
        _ => None,
    };
    Some(negate_if(letter.is_ascii_uppercase(), class?))
}

/// A POSIX class, by its name in any case.
pub(super) fn posix(name: &str, is_unicode: bool) -> Option<ClassUnicode> {
    let mut all = POSIX.iter();
    let (_, ascii, unicode) = all.find(|(known, ..)| known.eq_ignore_ascii_case(name))?;
    from_syntax(if is_unicode { unicode } else { ascii })
}

/// `\p{name}`. `None` for an unknown name, which includes Unicode blocks (`InGreek`).
pub(super) fn property(name: &str, is_unicode: bool, case: Case) -> Option<ClassUnicode> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '=';
    if !name.chars().all(is_plain) {
        return None;
    }
    let (name, is_unicode) = match name {
        "javaLowerCase" | "IsLowercase" => ("Lower", true),
        "javaUpperCase" | "IsUppercase" => ("Upper", true),
        "IsHex_Digit" | "IsHexDigit" => ("XDigit", true),
        "javaLetter" => ("L", true),
        "javaDigit" => ("Nd", true),
        "javaAlphabetic" => ("Alpha", true),
        "javaSpaceChar" => ("Z", true),
        "javaISOControl" => ("Cc", true),
        "javaLetterOrDigit" | "LD" => return from_syntax(r"\pL\d"),
        "javaWhitespace" => return from_syntax(r"\t-\r\x1c-\x1f[\pZ--[\xa0\x{2007}\x{202f}]]"),
        "L1" => return Some(range('\0', '\u{ff}')),
        "all" => return Some(range('\0', char::MAX)),
        _ => name
            .strip_prefix("Is")
            .map_or((name, is_unicode), |name| (name, true)),
    };
    // When case is ignored, a class of one case stands for the letters of every case.
    let name = match name {
        _ if case == Case::Sensitive => name,
        "Lower" | "Upper" if is_unicode => "Cased",
        "Lower" | "Upper" => "Alpha",
        "Ll" | "Lu" | "Lt" => "LC",
        _ => name,
    };
    posix(name, is_unicode).or_else(|| from_syntax(&format!(r"\p{{{name}}}")))
}

/// The set `[items]`, in the syntax of `regex-syntax`.
fn from_syntax(items: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{items}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(literal) => Some(any_of(str::from_utf8(&literal.0).ok()?)),
        _ => None,
    }
}
