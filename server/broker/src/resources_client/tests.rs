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
fn unsupported_pattern_is_left_to_the_client() {
    for pattern in [
        r"persistent://public/default/\p{InGreek}",
        r"public/default/\X",
    ] {
        let parsed = parse_pattern(&request(pattern, None));
        assert!(matches!(parsed, Ok(None)), "{pattern}: {parsed:?}");
        let watched = parse_pattern(&request(pattern, Some(7)));
        assert!(watched.is_err(), "{pattern}: {watched:?}");
    }
}

#[test]
fn java_syntax_can_be_watched() {
    for pattern in [
        "public/default/a.*",
        "public/default/late-.{1,64}",
        r"public/default/late-\p{Alnum}+",
        "persistent://public/default/(?!audit-).*",
        r"\Qpersistent://public/default/a.b\E",
        r"public/default/(a)\1",
    ] {
        let parsed = parse_pattern(&request(pattern, Some(7)));
        assert!(matches!(parsed, Ok(Some(_))), "{pattern}: {parsed:?}");
    }
}
