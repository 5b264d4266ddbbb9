use super::*;

#[test]
fn invalid_payloads_and_definitions_are_errors() {
    let invalid = Bytes::from_static(b"\xff");
    let error = Utf8.decode(&invalid, None).unwrap_err();
    assert!(error.to_string().contains("not UTF-8"));
    let json = Json::<u32>::new(r#""int""#).unwrap();
    assert_eq!(json.decode(&Bytes::from("7"), None), Ok(7));
    assert!(json.decode(&invalid, None).is_err());
    assert!(Json::<u32>::new("int").is_err());
}
