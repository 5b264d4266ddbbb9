use super::*;

fn address(url: &str) -> ServiceAddress {
    ServiceAddress {
        url: Some(url.to_owned()),
        url_tls: None,
    }
}

#[test]
fn only_loopback_addresses_are_proxied() {
    for url in [
        "pulsar://localhost:6650",
        "pulsar://127.0.0.1:6650",
        "pulsar://127.9.9.9:1",
        "pulsar+ssl://[::1]:6651",
    ] {
        assert!(address(url).is_proxied(), "{url}");
    }
    for url in [
        "pulsar://broker:6650",
        "pulsar://10.0.0.1:6650",
        "pulsar://[fe80::1]:6650",
        "pulsar://localhost.example:6650",
    ] {
        assert!(!address(url).is_proxied(), "{url}");
    }
}

#[test]
fn requested_listener_overrides_port_listener() {
    let mut listeners = Listeners::single(address("pulsar://main:1"));
    for name in ["inside", "outside"] {
        let one = Arc::new(address(&format!("pulsar://{name}:1")));
        listeners.named.insert(name.to_owned(), one);
    }
    let resolve = |listeners: &Listeners, name: &str| {
        let found = listeners.address(name).map(|address| address.url.clone());
        found.map(Option::unwrap).map_err(|error| error.message)
    };
    assert_eq!(resolve(&listeners, ""), Ok("pulsar://main:1".to_owned()));
    listeners.port_listener = Some("outside".to_owned());
    assert_eq!(
        resolve(&listeners, " "),
        Ok("pulsar://outside:1".to_owned())
    );
    assert_eq!(
        resolve(&listeners, "inside"),
        Ok("pulsar://inside:1".to_owned())
    );
    assert_eq!(
        resolve(&listeners, "beside"),
        Err("the broker do not have beside listener".to_owned())
    );
    assert!(resolve(&listeners, &"x".repeat(1 << 20)).unwrap_err().len() < 1000);
}
