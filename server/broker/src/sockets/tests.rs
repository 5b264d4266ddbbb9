use super::*;

#[test]
fn only_addresses_beyond_loopback_are_warned_about() {
    let warning = |all: &[&str]| {
        exposure_warning(
            &BrokerSettings::default(),
            all.iter().map(|one| (one.parse().unwrap(), false)),
        )
    };
    assert_eq!(
        warning(&["127.0.0.1:1", "[::1]:2", "[::ffff:127.0.0.1]:3"]),
        None
    );
    let text = warning(&["127.0.0.1:1", "[::]:6650", "0.0.0.0:8080"]).unwrap();
    assert!(
        text.starts_with("listening on [::]:6650 and 0.0.0.0:8080 without"),
        "{text}"
    );
}

#[test]
fn the_warning_follows_the_security_settings() {
    let warning = |settings: &BrokerSettings| {
        let ports = [("[::]:1", false), ("[::]:2", true)].into_iter();
        exposure_warning(
            settings,
            ports.map(|(at, is_tls)| (at.parse().unwrap(), is_tls)),
        )
        .unwrap()
    };
    let mut settings = BrokerSettings::default();
    assert!(warning(&settings).contains(":1 and [::]:2 without authentication"));
    settings.authentication.enabled = true;
    assert!(warning(&settings).contains(":1 without TLS"));
    settings.authentication.anonymous_role = "guest".to_owned();
    assert!(warning(&settings).contains(":1 and [::]:2 with anonymousUserRole"));
    settings.authorization.is_enabled = true;
    assert!(warning(&settings).contains(":1 without TLS"));
}

/// With the usual backlog of 128 or 1024, the kernel drops the handshakes beyond it.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_backlog_holds_a_reconnect_storm() {
    let limit = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
    let count = limit.trim().parse::<usize>().unwrap().min(1500);
    let (_listener, address) = bind("127.0.0.1", 0, "brokerServicePort").await.unwrap();
    for _ in 0..count {
        // A closed connection stays in the queue until it is accepted.
        let timeout = std::time::Duration::from_secs(20);
        std::net::TcpStream::connect_timeout(&address, timeout).unwrap();
    }
}
