use super::{discover_web_url, web_url};

#[test]
fn only_a_standard_port_tells_the_http_port() {
    for (url, expected) in [
        ("pulsar://a:6650/", "http://a:8080"),
        ("pulsar://a", "http://a:8080"),
        ("pulsar+ssl://[::1]:6651", "https://[::1]:8443"),
        ("https://a:1", "https://a:1"),
    ] {
        assert_eq!(web_url(url), expected);
    }
    for url in ["pulsar://a:16650", "pulsar://a:6651", "pulsar://a,b:6650"] {
        assert!(discover_web_url(&web_url(url), |_| None).is_err(), "{url}");
    }
}

#[test]
fn a_brokers_answer_counts_only_without_a_port_mapping_and_keeps_tls() {
    let discover = |url| discover_web_url(url, |_| Some("pulsar=1 pulsar+ssl=2 http=3".into()));
    assert_eq!(discover("pulsar://[::1]:1/").unwrap(), "http://[::1]:3");
    assert!(discover("pulsar://a:4").is_err());
    assert!(discover("pulsar+ssl://a:2").is_err());
}
