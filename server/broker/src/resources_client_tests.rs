use super::parse_pattern;
use hulse_events::TopicListRequest;
use hulse_model::NamespaceName;

fn request(pattern: &str, watcher_id: Option<u64>) -> TopicListRequest {
    TopicListRequest {
        request_id: 1,
        namespace: NamespaceName::parse("public/default").unwrap(),
        persistent: true,
        non_persistent: false,
        pattern: Some(pattern.to_owned()),
        watcher_id,
    }
}

#[test]
fn java_only_pattern_is_left_to_the_client() {
    for pattern in [
        "persistent://public/default/(?!audit-).*",
        r"\Qpersistent://public/default/a.b\E",
        r"public/default/(a)\1",
    ] {
        let parsed = parse_pattern(&request(pattern, None));
        assert!(matches!(parsed, Ok(None)), "{pattern}: {parsed:?}");
        let watched = parse_pattern(&request(pattern, Some(7)));
        assert!(watched.is_err(), "{pattern}: {watched:?}");
    }
    let parsed = parse_pattern(&request("public/default/a.*", None));
    assert!(matches!(parsed, Ok(Some(_))), "{parsed:?}");
}
