use super::*;

fn listener(name: &str, binary: Option<&str>, binary_tls: Option<&str>) -> AdvertisedListener {
    AdvertisedListener {
        name: name.to_owned(),
        binary: binary.map(str::to_owned),
        binary_tls: binary_tls.map(str::to_owned),
        ..AdvertisedListener::default()
    }
}

fn own() -> Urls {
    Urls {
        plain: Some("own".to_owned()),
        tls: None,
    }
}

fn main_of(settings: &BrokerSettings) -> (Option<String>, Option<String>) {
    let main = binary(settings, own()).main;
    (main.url.clone(), main.url_tls.clone())
}

#[test]
fn default_address_prefers_the_internal_listener() {
    let some = |text: &str| Some(text.to_owned());
    let mut settings = BrokerSettings::default();
    assert_eq!(main_of(&settings), (some("own"), None));
    settings.advertised_listeners = vec![
        listener("outside", Some("out"), Some("out-tls")),
        listener("inside", Some("in"), None),
        listener("pages", None, None),
    ];
    assert_eq!(main_of(&settings), (some("out"), some("out-tls")));
    settings.internal_listener = some("inside");
    assert_eq!(main_of(&settings), (some("in"), some("out-tls")));
    let named = binary(&settings, own()).named;
    // A listener without a binary protocol URL cannot be selected.
    assert_eq!(named.keys().collect::<Vec<_>>(), ["inside", "outside"]);
    assert_eq!(web(&settings, own()), own());
    settings.advertised_listeners[2].web = some("pages");
    assert_eq!(web(&settings, own()).plain, some("pages"));
}

#[test]
fn a_client_that_needs_tls_never_gets_a_plain_url() {
    let mut urls = own();
    assert_eq!((urls.select(false), urls.select(true)), (Some("own"), None));
    urls.tls = Some("tls".to_owned());
    assert_eq!(
        (urls.select(false), urls.select(true)),
        (Some("own"), Some("tls"))
    );
    urls.plain = None;
    assert_eq!(urls.select(false), Some("tls"));
}
