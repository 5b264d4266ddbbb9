use super::*;

fn mutant(find: &str, after: Option<&str>) -> Mutant {
    Mutant {
        name: "m".to_owned(),
        find: find.to_owned(),
        after: after.map(str::to_owned),
        ..Mutant::default()
    }
}

#[test]
fn pattern_must_match_exactly_once() {
    let text = "a(); b(); a();";
    assert_eq!(find_in(text, &mutant("b();", None)).ok(), Some(5..9));
    assert!(find_in(text, &mutant("a();", None)).is_err());
    assert_eq!(find_in(text, &mutant("a();", Some("b"))).ok(), Some(10..14));
    assert!(find_in(text, &mutant("c();", None)).is_err());
}
