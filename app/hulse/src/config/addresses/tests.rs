use super::*;

#[test]
fn listeners_are_read_in_order_with_all_their_addresses() {
    let text = "external:pulsar://b.example:6650,internal:pulsar://10.0.0.1:6650, external:PULSAR+SSL://b.example:6651/,\
                internal:http://10.0.0.1:8080,six:pulsar://[fe80::1]:6650";
    let all = parse_advertised(text).unwrap();
    let some = |text: &str| Some(text.to_owned());
    assert_eq!(all.len(), 3);
    assert_eq!(all[0].name, "external");
    assert_eq!(all[0].binary, some("pulsar://b.example:6650"));
    assert_eq!(all[0].binary_tls, some("pulsar+ssl://b.example:6651"));
    assert_eq!(all[1].web, some("http://10.0.0.1:8080"));
    assert_eq!(all[2].binary, some("pulsar://[fe80::1]:6650"));
}

#[test]
fn invalid_or_unreachable_listeners_are_rejected() {
    for text in [
        "pulsar://host:6650",
        ":pulsar://host:6650",
        "a:pulsar://host",
        "a:pulsar://host:0",
        "a:pulsar://host:65536",
        "a:pulsar://:6650",
        "a:pulsar://fe80::1:6650",
        "a:kafka://host:6650",
        "a:pulsar://one:1,a:pulsar://two:1",
        "a:pulsar://one:1,b:pulsar://one:1",
        "a:pulsar://one:1,b",
        "a:pulsar://on e:1",
    ] {
        assert_eq!(parse_advertised(text), None, "{text}");
    }
}

#[test]
fn only_binary_protocol_ports_are_bound() {
    let address = |listener: &str, host: &str, port| BindAddress {
        listener: listener.to_owned(),
        host: host.to_owned(),
        port,
        is_tls: false,
    };
    assert_eq!(
        parse_bind_addresses("external:pulsar://0.0.0.0:6652,internal:pulsar://[::]:0"),
        Some(vec![
            address("external", "0.0.0.0", 6652),
            address("internal", "::", 0)
        ])
    );
    assert!(parse_bind_addresses("external:pulsar+ssl://0.0.0.0:6653").unwrap()[0].is_tls);
    for text in [
        "external:http://0.0.0.0:8081",
        "pulsar://0.0.0.0:6652",
        "external",
    ] {
        assert_eq!(parse_bind_addresses(text), None, "{text}");
    }
}

#[test]
fn a_host_has_no_port_or_scheme() {
    for text in [
        "localhost",
        "my_host-1.example",
        "10.0.0.1",
        "::",
        "fe80::1%eth0",
    ] {
        assert_eq!(host(text).as_deref(), Some(text));
    }
    assert_eq!(host("[::1]").as_deref(), Some("::1"));
    for text in [
        "localhost:6650",
        "10.0.0.1:6650",
        "[::1]:6650",
        ":6650",
        "pulsar://a",
        "[a]",
        "a%b",
        "::1%",
        "",
    ] {
        assert_eq!(host(text), None, "{text}");
    }
    assert_eq!(parse_advertised("a:pulsar://[host:1]:2"), None);
}
