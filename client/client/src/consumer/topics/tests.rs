use super::*;

#[test]
fn a_pattern_matches_whole_names_without_their_partition_suffix() {
    let names = ["a1", "a2-partition-0", "a10", "xa1", "b", "__change_events"];
    let names = names.map(|name| format!("persistent://t/n/{name}"));
    let matching = |pattern| {
        let matching = Pattern::parse(pattern).unwrap().filter(&names);
        Vec::from_iter(matching.iter().map(|name| name.local().to_owned()))
    };
    assert_eq!(matching(r"t/n/a\d|b"), ["a1", "a2-partition-0", "b"]);
    assert_eq!(matching("persistent://t/n/.*").len(), 5);
    assert_eq!(Pattern::parse("a.*").unwrap().namespace, "public/default");
    for pattern in ["t/n/a(", "t/n/a)(b", "n/a", "t/(n|m)/a", "(t|u)/n/a"] {
        assert!(Pattern::parse(pattern).is_err(), "{pattern}");
    }
}

/// The matches are those of `java.util.regex`, which refuses the last pattern.
#[test]
fn a_pattern_has_javas_syntax() {
    let names = ["a1", "a.b", "axb", "a-DLQ", "a\u{663}", "aa"];
    let names = names.map(|name| format!("persistent://t/n/{name}"));
    for (pattern, expected) in [
        (r"a\d", "a1"),
        (r"\w\w", "a1 aa"),
        (r"\Qa.b\E", "a.b"),
        (r"\Qa.b", "a.b"),
        (r"a[^/]b", "a.b axb"),
        (r"a(/|x)b", "axb"),
        (r"a\/?1", "a1"),
        (r"a*+a", ""),
        (r"a.{2,}(?<!-DLQ)", "a.b axb"),
        (r"(?!a\.).*b", "axb"),
        (r"\p{Lower}+", "aa axb"),
        (r"(.)\1", "aa"),
        (r"a\u{663}", "a\u{663}"),
    ] {
        for prefix in ["t/n/", "persistent://t/n/"] {
            let parsed = Pattern::parse(&format!("{prefix}{pattern}")).unwrap();
            let matching = parsed.filter(&names);
            let matching = Vec::from_iter(matching.iter().map(TopicName::local));
            assert_eq!(matching.join(" "), expected, "{pattern}");
        }
        assert_eq!(Pattern::parse(pattern).unwrap().namespace, "public/default");
    }
}
