use super::{Addresses, Host, NetworkSettings};

fn find_as(settings: &NetworkSettings, owner: Option<&str>) -> Result<Addresses, String> {
    let host = |address| Host {
        name: "b1".to_owned(),
        full_name: "b1.example.com".to_owned(),
        address,
    };
    Addresses::find_with(settings, owner.map(str::to_owned), host)
}

fn find(settings: &NetworkSettings) -> Result<Addresses, String> {
    find_as(settings, None)
}

fn on_loopback() -> NetworkSettings {
    NetworkSettings {
        port: 3181,
        id: None,
        advertised: None,
        interface: Some(
            if cfg!(target_os = "linux") {
                "lo"
            } else {
                "lo0"
            }
            .to_owned(),
        ),
        bind: None,
        uses_host_name: false,
        shortens_host_name: false,
        allows_loopback: true,
        http: Some((None, 8000)),
    }
}

#[test]
fn the_interface_gives_the_id_and_limits_both_listeners() {
    let found = find(&on_loopback()).unwrap();
    assert_eq!(found.id, "127.0.0.1:3181");
    assert_eq!(found.listen, ("127.0.0.1".to_owned(), 3181));
    assert_eq!(found.http, Some(("127.0.0.1".to_owned(), 8000)));
}

#[test]
fn the_full_name_is_advertised_and_only_this_hosts_cookie_keeps_a_short_id() {
    let mut settings = on_loopback();
    settings.uses_host_name = true;
    for (owner, id) in [
        (None, "b1.example.com:3181"),
        (Some("b1:3181"), "b1:3181"),
        (Some("b2:3181"), "b1.example.com:3181"),
    ] {
        let found = find_as(&settings, owner).unwrap();
        assert_eq!(
            (&*found.id, &*found.advertised.host),
            (id, "b1.example.com")
        );
    }
    settings.shortens_host_name = true;
    assert_eq!(find(&settings).unwrap().id, "b1:3181");
}

#[test]
fn loopback_is_advertised_only_on_request() {
    let mut settings = on_loopback();
    settings.allows_loopback = false;
    assert!(find(&settings).unwrap_err().contains("allowLoopback"));
    settings.advertised = Some("localhost".to_owned());
    assert_eq!(find(&settings).unwrap().id, "localhost:3181");
    settings.id = Some("b1".to_owned());
    assert_eq!(find(&settings).unwrap().id, "b1");
    settings.interface = Some("missing0".to_owned());
    assert!(
        find(&settings)
            .unwrap_err()
            .contains("missing0 has no address")
    );
}
