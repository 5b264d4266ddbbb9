use super::*;

#[test]
fn pulsar_url_forms_are_parsed() {
    use Provider::{Etcd, ZooKeeper};
    for (url, provider, servers, root) in [
        ("zk:a:1,b:2/x/y", ZooKeeper, "a:1 b:2", "/x/y"),
        ("zk://a:1;b:2/", ZooKeeper, "a:1 b:2", ""),
        ("a:1, b", ZooKeeper, "a:1 b:2181", ""),
        ("zk:[::1]:1,[::1]", ZooKeeper, "[::1]:1 [::1]:2181", ""),
        ("etcd:http://a:1/,http://b:2/", Etcd, "a:1 b:2", ""),
        ("etcd:http://a:1,https://b:2", Etcd, "a:1 b:2", ""),
        ("etcd:a/x", Etcd, "a:2379", "/x"),
    ] {
        let address = Address::parse(url).unwrap();
        assert_eq!(address.provider, provider, "{url}");
        assert_eq!(address.servers.join(" "), servers, "{url}");
        assert_eq!(address.root, root, "{url}");
        assert_eq!(address.requires_tls, url.ends_with("https://b:2"), "{url}");
    }
}

#[test]
fn other_urls_are_rejected_with_the_reason() {
    for (url, reason) in [
        ("", "is not host:port"),
        ("zk:a:1,,b:2", "is not host:port"),
        ("zk:a:65536", "is not host:port"),
        ("zk:a:1/x/", "empty name"),
        ("oxia://a:6648/broker", "\"oxia\" is not supported"),
        ("memory:local", "\"memory\" is not supported"),
    ] {
        let error = Address::parse(url).unwrap_err().to_string();
        assert!(error.contains(reason), "{url}: {error}");
    }
}

#[test]
fn a_password_in_a_url_is_refused_and_not_repeated() {
    let error = Address::parse("etcd:http://me:hunter2@a:1").unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains("metadataStoreConfigPath") && !text.contains("hunter2"),
        "{text}"
    );
}
