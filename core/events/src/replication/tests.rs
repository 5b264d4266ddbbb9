use super::matches_wildcard;

#[test]
fn a_wildcard_stands_for_any_text() {
    for (pattern, name, matches) in [
        ("a", "a", true),
        ("a", "ab", false),
        ("a*", "a", true),
        ("*b", "aab", true),
        ("a*a", "a", false),
        ("a*b*c*d", "a-b-c-d", true),
        ("a*b*c*d", "a-c-b-d", false),
        ("a.c", "abc", false),
    ] {
        assert_eq!(matches_wildcard(pattern, name), matches, "{pattern} {name}");
    }
}
