use super::pattern_of;
use hulse_events::TopicsQuestion;
use hulse_model::NamespaceName;

fn asked(pattern: &str, watcher_id: Option<u64>) -> TopicsQuestion {
    TopicsQuestion {
        request_id: 1,
        namespace: NamespaceName::parse("public/default").unwrap(),
        persistent: true,
        non_persistent: false,
        pattern: Some(pattern.to_owned()),
        watcher_id,
    }
}

#[test]
fn a_pattern_that_only_java_reads_is_left_to_the_client() {
    for pattern in [
        "persistent://public/default/(?!audit-).*",
        r"\Qpersistent://public/default/a.b\E",
        r"public/default/(a)\1",
    ] {
        let read = pattern_of(&asked(pattern, None));
        assert!(matches!(read, Ok(None)), "{pattern}: {read:?}");
        let watched = pattern_of(&asked(pattern, Some(7)));
        assert!(watched.is_err(), "{pattern}: {watched:?}");
    }
    let read = pattern_of(&asked("public/default/a.*", None));
    assert!(matches!(read, Ok(Some(_))), "{read:?}");
}
