use super::{Engine, TopicPattern, backtracking, parser};
use crate::TopicName;

fn topic(name: &str) -> TopicName {
    TopicName::parse(name).unwrap()
}

fn parse(pattern: &str) -> TopicPattern {
    TopicPattern::parse(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"))
}

#[test]
fn both_engines_agree_with_java() {
    let table = include_str!("java_results.tsv");
    let mut rows = table.lines().filter(|row| !row.starts_with('#'));
    let names: Vec<&str> = rows.next().unwrap().split('\t').collect();
    let mut count = 0;
    for row in rows {
        count += 1;
        let (local, expected) = row.split_once('\t').unwrap();
        let text = format!("t/n/(?:){local}");
        if expected == "invalid" {
            assert!(TopicPattern::parse(&text).is_err(), "{local}");
            continue;
        }
        let (pattern, syntax) = (parse(&text), parser::parse(&text).unwrap());
        assert_eq!(expected.len(), names.len());
        for (name, expected) in names.iter().zip(expected.chars()) {
            let (name, expected) = (format!("t/n/{name}"), Some(expected == '1'));
            assert_eq!(
                pattern.evaluate(&topic(&name)),
                expected,
                "{local} on {name}"
            );
            let found = backtracking::matches(&syntax.root, syntax.groups, &name);
            assert_eq!(found, expected, "{local} on {name}, backtracking");
        }
    }
    assert!(count > 100);
}

/// The expected values are those of Pulsar's `TopicList.filterTopics`.
#[test]
fn patterns_are_read_as_pulsar_reads_them() {
    for (pattern, name, expected) in [
        (r"\Qpersistent://t/n/a.b\E", "t/n/a.b", true),
        (r"\Qpersistent://t/n/a.b\E", "t/n/axb", false),
        (r"\Qnon-persistent://t/n/a\E.*", "t/n/ab", true),
        ("(?i)persistent://t/n/a", "t/n/A", true),
        ("t/n/a.{1,64}", "t/n/ab-partition-3", true),
        ("t/n/a.{1,64}", "t/n/a-partition-3", false),
        ("t/n/[[:alpha:]]+", "t/n/xyz", true),
        ("t/n/[[:^alpha:]]+", "t/n/xyz", false),
        ("t/n/(?P<one>a)", "t/n/a", true),
        (r"t/n/\p{Greek}", "t/n/\u{3b1}", true),
        (r"t/n/a\b.", "t/n/a\u{e9}", true),
    ] {
        let found = parse(pattern).evaluate(&topic(name));
        assert_eq!(found, Some(expected), "{pattern} on {name}");
    }
}

#[test]
fn large_repetitions_are_not_expanded() {
    let pattern = parse("t/n/(.{90}){3}");
    assert!(matches!(pattern.0.engine, Engine::Backtracking { .. }));
    for length in [269, 270, 271] {
        let name = topic(&format!("t/n/{}", "a".repeat(length)));
        assert_eq!(pattern.evaluate(&name), Some(length == 270));
    }
    let pattern = parse("t/n/(((){999999}){999999}){999999}a");
    assert_eq!(pattern.evaluate(&topic("t/n/a")), Some(true));
}

#[test]
fn an_ambiguous_pattern_with_a_small_automaton_is_always_evaluated() {
    let name = topic(&format!("t/n/{}", "a".repeat(200)));
    assert_eq!(parse("t/n/(a|a)*(a*)*b").evaluate(&name), Some(false));
}

#[test]
fn a_name_that_cannot_be_evaluated_is_left_to_the_client() {
    for (pattern, name) in [
        ("t/n/(?=a)(a|a)*b", "a".repeat(60)),
        ("t/n/(?=a)(a|b)*", "a".repeat(5000)),
        ("t/n/.*$.*", "a\u{2028}".to_owned()),
    ] {
        let (pattern, name) = (parse(pattern), format!("persistent://t/n/{name}"));
        assert!(!pattern.matches(&topic(&name)));
        let (matching, other) = ("persistent://t/n/ab", "persistent://t/other/ab");
        let mut names = vec![other.to_owned(), matching.to_owned(), name];
        assert!(!pattern.filter(&mut names));
        assert_eq!(names.len(), 3);
        names.pop();
        assert!(pattern.filter(&mut names));
        assert_eq!(names, [matching]);
    }
}

#[test]
fn limits_and_unsupported_syntax_are_named() {
    for (pattern, reason) in [
        ("(".repeat(1000), "32 levels"),
        ("[".repeat(1000), "32 levels"),
        (r"\pL".repeat(10), "4096 character ranges"),
        (r"\p{InGreek}".to_owned(), "InGreek"),
        (r"\X".to_owned(), r"\X"),
        (r"\N{DIGIT ONE}".to_owned(), r"\N"),
        (r"\b{g}".to_owned(), "{g}"),
    ] {
        let error = TopicPattern::parse(&pattern).unwrap_err().to_string();
        assert!(error.contains(reason), "{pattern}: {error}");
    }
}
