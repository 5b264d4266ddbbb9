use super::*;

fn listener(name: &str, binary: Option<&str>, binary_tls: Option<&str>) -> AdvertisedListener {
    AdvertisedListener {
        name: name.to_owned(),
        binary: binary.map(str::to_owned),
        binary_tls: binary_tls.map(str::to_owned),
        ..AdvertisedListener::default()
    }
}

fn main_of(settings: &BrokerSettings) -> (Option<String>, Option<String>) {
    let main = binary(settings, "own".to_owned()).main;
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
    let named = binary(&settings, "own".to_owned()).named;
    // A listener without a binary protocol URL cannot be selected.
    assert_eq!(named.keys().collect::<Vec<_>>(), ["inside", "outside"]);
    assert_eq!(web(&settings, "own".to_owned()), ("own".to_owned(), None));
    settings.advertised_listeners[2].web = some("pages");
    assert_eq!(web(&settings, "own".to_owned()).0, "pages");
}
