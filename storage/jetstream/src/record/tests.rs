use super::*;

fn assemble(messages: &[(u64, &str, &'static str)]) -> Vec<Record> {
    let mut assembler = Assembler::default();
    let push = |&(sequence, header, body): &(u64, &str, &'static str)| {
        assembler.push(sequence, Header::parse(header).unwrap(), body.into())
    };
    messages.iter().filter_map(push).collect()
}

#[test]
fn the_stored_form_of_a_record_is_stable() {
    let parts: Vec<_> = split(&[7, -1], "abcde".into(), 3).collect();
    let expected = [("1 0 2 7 -1", "abc"), ("1 1 2 7 -1", "de")];
    assert_eq!(parts, expected.map(|(a, b)| (a.to_owned(), Bytes::from(b))));
    let record = Record {
        span: Span { first: 4, last: 5 },
        label: vec![7, -1],
        body: "abcde".into(),
    };
    let messages = [(4, "1 0 2 7 -1", "abc"), (5, "1 1 2 7 -1", "de")];
    assert_eq!(assemble(&messages), [record]);
}

#[test]
fn parts_of_different_records_are_not_joined() {
    let records = assemble(&[
        (1, "1 0 2", "a"),
        (3, "1 1 2", "b"),
        (4, "1 0 3", "c"),
        (5, "1 0 1", "d"),
        (6, "1 1 2", "e"),
    ]);
    let bodies: Vec<_> = records.into_iter().map(|record| record.body).collect();
    assert_eq!(bodies, ["d"]);
}

#[test]
fn a_newer_format_is_refused() {
    assert!(matches!(Header::parse("2 0 1"), Err(Error::Unsuitable(_))));
}
