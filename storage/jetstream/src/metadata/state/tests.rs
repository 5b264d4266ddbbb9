use super::*;

#[test]
fn the_stored_form_of_a_commit_is_stable() {
    let body = b"\x03\x00\x04/a/b\x01v\x06\x07\x08\x01\x04/a/c\x02\x02/a\x05";
    let mut state = State::default();
    let record = Record {
        span: Span { first: 9, last: 9 },
        label: vec![1, 0, 1],
        body: Bytes::from_static(body),
    };
    assert_eq!(state.replay(record), Ok(false));
    let (value, stat) = state.tree.get("/a/b").unwrap().unwrap();
    assert_eq!(value, "v");
    assert_eq!((stat.version, stat.created_ms, stat.modified_ms), (3, 7, 8));
    let commit = state.changes(&["/a/b", "/a/c"].map(str::to_owned).into());
    assert_eq!((commit.label(), &commit.body[..]), ([2, 0, 1], &body[..]));
}
