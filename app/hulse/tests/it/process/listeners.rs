//! Advertised listeners and bind addresses.

use crate::peer::Peer;
use crate::support::Broker;
use hulse_admin_compare::http::call;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

const LISTENERS: &str = "advertisedListeners=inside:pulsar://10.0.0.1:6650,outside:pulsar://b.example:6650,\
                         outside:pulsar+ssl://b.example:6651";

/// Sends a LOOKUP to `address` and returns the response.
fn lookup(address: &str, extra_fields: &str) -> String {
    let mut peer = Peer::connected_to(address);
    peer.send_text(&format!("LOOKUP topic=\"t\" request_id=1{extra_fields}"));
    peer.receive_text()
}

fn connect_to(urls: &str) -> String {
    format!(
        "LOOKUP_RESPONSE {urls} response=Connect request_id=1 authoritative=true proxy_through_service_url=false"
    )
}

/// Returns the raw response of an HTTP topic lookup.
fn http_lookup(broker: &Broker, query: &str, header: &str) -> String {
    let mut socket = TcpStream::connect(&broker.web).unwrap();
    write!(
        socket,
        "GET /lookup/v2/topic/persistent/public/default/t{query} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{header}\r\n"
    )
    .unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn unload_sends_assigned_broker_url_when_enabled() {
    let extensible = "loadManagerClassName=org.apache.pulsar.broker.loadbalance.extensions.ExtensibleLoadManagerImpl";
    let close = "CLOSE_PRODUCER producer_id=1 request_id=-1";
    for (sets, has_assigned_url) in [
        (&[extensible][..], true),
        (
            &[extensible, "loadBalancerMultiPhaseBundleUnload=false"],
            false,
        ),
        (&[], false),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let broker = Broker::start(folder.path(), sets);
        let mut peer = Peer::connected(&broker);
        peer.send_text("PRODUCER topic=\"t\" producer_id=1 request_id=1");
        assert!(peer.receive_text().starts_with("PRODUCER_SUCCESS"));
        let unload = "/admin/v2/persistent/public/default/t/unload";
        assert_eq!(call(&broker.web, "PUT", unload, "").unwrap().status, 204);
        let expected = match has_assigned_url {
            true => format!("{close} assignedBrokerServiceUrl=\"{}\"", broker.url),
            false => close.to_owned(),
        };
        assert_eq!(peer.receive_text(), expected);
    }
}

#[test]
fn a_lookup_names_the_address_of_the_listener_asked_for_or_of_the_port() {
    let folder = tempfile::tempdir().unwrap();
    // No other test uses this address, so the port stays free until the broker binds it.
    let free = TcpListener::bind("127.0.0.77:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let bind = format!("bindAddresses=outside:pulsar://{address}");
    let broker = Broker::start(folder.path(), &[LISTENERS, &bind]);
    let inside = connect_to(r#"brokerServiceUrl="pulsar://10.0.0.1:6650""#);
    // Without a listener: the first one, and TLS where there is any.
    let main = connect_to(
        r#"brokerServiceUrl="pulsar://10.0.0.1:6650" brokerServiceUrlTls="pulsar+ssl://b.example:6651""#,
    );
    let outside = connect_to(
        r#"brokerServiceUrl="pulsar://b.example:6650" brokerServiceUrlTls="pulsar+ssl://b.example:6651""#,
    );
    let listener_field = |name| format!(" advertised_listener_name=\"{name}\"");
    assert_eq!(lookup(&broker.binary, ""), main);
    assert_eq!(lookup(&broker.binary, &listener_field("")), main);
    assert_eq!(lookup(&broker.binary, &listener_field("outside")), outside);
    assert_eq!(lookup(&address, ""), outside);
    assert_eq!(lookup(&address, &listener_field("inside")), inside);
    let unknown = "LOOKUP_RESPONSE response=Failed request_id=1 error=ServiceNotReady \
                   message=\"the broker do not have beside listener\"";
    assert_eq!(lookup(&address, &listener_field("beside")), unknown);

    let of_outside = r#""brokerUrl":"pulsar://b.example:6650""#;
    let header = "X-Pulsar-ListenerName: outside\r\n";
    assert!(http_lookup(&broker, "", "").contains(r#""brokerUrl":"pulsar://10.0.0.1:6650""#));
    assert!(http_lookup(&broker, "?listenerName=outside", "").contains(of_outside));
    assert!(http_lookup(&broker, "", header).contains(of_outside));
    assert!(http_lookup(&broker, "?listenerName=inside", header).contains("10.0.0.1:6650"));
    let rejected = http_lookup(&broker, "?listenerName=beside", "");
    assert!(rejected.starts_with("HTTP/1.1 500"), "{rejected}");
    assert!(rejected.contains("the broker do not have beside listener"));
}

#[test]
fn a_client_is_sent_to_a_listener_on_loopback() {
    let folder = tempfile::tempdir().unwrap();
    let listeners = "advertisedListeners=a:pulsar://127.0.0.1:1,b:pulsar://127.0.0.1:2";
    let broker = Broker::start(folder.path(), &[listeners]);
    assert!(lookup(&broker.binary, "").ends_with("proxy_through_service_url=true"));
    assert_eq!(
        lookup(&broker.binary, " advertised_listener_name=\"b\""),
        connect_to(r#"brokerServiceUrl="pulsar://127.0.0.1:2""#)
    );
}

/// As in Pulsar, `0.0.0.0` binds all local addresses, including IPv6 if available.
#[test]
fn every_address_of_the_machine_is_served() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["bindAddress=0.0.0.0"]);
    let port = broker.binary.rsplit_once(':').unwrap().1;
    let mut addresses = vec![format!("127.0.0.1:{port}")];
    if TcpListener::bind("[::1]:0").is_ok() {
        addresses.push(format!("[::1]:{port}"));
    }
    for address in addresses {
        TcpStream::connect(&address).unwrap_or_else(|error| panic!("{address}: {error}"));
    }
}
