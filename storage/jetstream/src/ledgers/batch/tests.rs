use super::*;

#[test]
fn the_stored_form_of_a_batch_is_stable() {
    let mut body = Vec::new();
    push(&mut body, b"ab");
    push(&mut body, b"");
    assert_eq!(body, b"\0\0\0\x02ab\0\0\0\0");
    let (label, body) = (Label::parse(&[5, 2, 90, 4]).unwrap(), Bytes::from(body));
    assert_eq!((label.end(), label.length, label.confirmed), (7, 90, 4));
    assert_eq!(entries(label, body.clone()).unwrap(), ["ab", ""]);
    for cut in 0..body.len() {
        assert!(entries(label, body.slice(..cut)).is_err(), "{cut}");
    }
}
