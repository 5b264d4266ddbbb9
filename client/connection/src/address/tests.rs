use super::parse_service_url;

#[test]
fn service_urls_name_a_host_and_a_port() {
    for (url, address) in [
        ("pulsar://localhost:6650", "localhost:6650"),
        ("pulsar://broker.example/", "broker.example:6650"),
        ("pulsar://[::1]:7000", "[::1]:7000"),
        ("pulsar+ssl://a", "a:6651"),
        ("pulsar://[::1]", "[::1]:6650"),
    ] {
        assert_eq!(
            parse_service_url(url).ok().as_deref(),
            Some(address),
            "{url}"
        );
    }
    for url in [
        "localhost:6650",
        "http://localhost",
        "pulsar://",
        "pulsar://a:b",
        "pulsar://::1:5",
        "pulsar://a,b:1",
    ] {
        assert!(parse_service_url(url).is_err(), "{url}");
    }
}
