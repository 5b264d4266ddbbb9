use super::*;

#[test]
fn a_url_names_hosts_and_ports() {
    for (url, addresses, is_tls, is_http) in [
        ("pulsar://a", "a:6650", false, false),
        (
            "pulsar+ssl://a,b:1,[::1]/",
            "a:6651 b:1 [::1]:6651",
            true,
            false,
        ),
        ("PULSAR+SSL://a;b:1/some/path", "a:6651 b:1", true, false),
        (
            "pulsar://user@a:1,b?query#fragment",
            "a:1 b:6650",
            false,
            false,
        ),
        ("pulsar://a:1,pulsar://b:2", "a:1 b:2", false, false),
        (
            "http://[::1];[::2]:8080/path",
            "[::1]:80 [::2]:8080",
            false,
            true,
        ),
        ("https://a:", "a:443", true, true),
    ] {
        let parsed = ServiceUrl::parse(url).unwrap();
        assert_eq!(parsed.addresses.join(" "), addresses);
        assert_eq!((parsed.is_tls, parsed.is_http), (is_tls, is_http), "{url}");
    }
    for url in [
        "a:6650",
        "ftp://a",
        "pulsar://",
        "pulsar:///path",
        "pulsar://a:b",
        "pulsar://a,",
        "pulsar://a, b",
        "pulsar://a,http://b",
        "pulsar://::1:5",
        "pulsar://user:secret@a:65536",
    ] {
        let error = ServiceUrl::parse(url).unwrap_err().to_string();
        assert!(!error.contains("secret"), "{error}");
    }
}
