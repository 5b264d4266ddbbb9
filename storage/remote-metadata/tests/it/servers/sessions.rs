//! Outages, made by a proxy between the store and its server.

use crate::servers::support::*;
use bytes::Bytes;
use hulse_metadata_store::MetadataReply::{SessionEstablished, SessionLost};
use hulse_metadata_store::{Condition, Expect, MetadataError, MetadataReply};
use hulse_remote_metadata::{MAX_PENDING_BYTES, MAX_VALUE_BYTES, Options, connect};
use hulse_test_servers::MetadataKind;
use std::time::Duration;

fn client_at(url: &str, session_seconds: u64) -> Client {
    let options = Options {
        session_timeout: Duration::from_secs(session_seconds),
        operation_timeout: WAIT * 2,
        ..Options::default()
    };
    Client::connect(url, "", &options)
}

pub fn closing_deletes_ephemeral_keys_at_once(kind: MetadataKind) {
    let root = Root::new(kind);
    let (client, other) = (root.client(), root.client());
    client.change(ephemeral("/owners/bundle")).unwrap();
    let notifications = other.watch("/owners");
    block_on(client.0.close());
    assert_eq!(other.get("/owners/bundle"), None);
    assert_eq!(other.get("/owners"), None);
    assert!(other.children("/").is_empty());
    notifications.expect(&changed("/owners/bundle"));
    assert!(client.submit(vec![get("/key")]).recv().is_err());
}

pub fn a_restart_replaces_the_session(kind: MetadataKind) {
    let root = Root::new(kind);
    let (client, other) = (root.client(), root.client());
    let notifications = client.watch("/w");
    for key in ["/w/first", "/w/second"] {
        client.change(ephemeral("/lease")).unwrap();
        client.0.restart_session();
        notifications.expect(&SessionLost);
        notifications.expect(&SessionEstablished);
        assert_eq!(other.get("/lease"), None);
        other.change(put(key, "v")).unwrap();
        notifications.expect(&changed(key));
    }
}

pub fn a_short_outage_keeps_the_session_and_the_watches(kind: MetadataKind) {
    let root = Root::new(kind);
    let proxy = root.proxy();
    let (client, other) = (client_at(&root.url_through(&[&proxy]), 30), root.client());
    client.change(ephemeral("/lease")).unwrap();
    let notifications = client.watch("/w");
    for round in ["first", "second"] {
        proxy.cut();
        other.change(put("/w/missed", round)).unwrap();
        let read = client.submit(vec![get("/w/missed")]);
        proxy.heal();
        notifications.expect(&SessionEstablished);
        match read.recv_timeout(WAIT).unwrap().remove(0) {
            MetadataReply::Got { result, .. } => assert_eq!(result.unwrap().unwrap().0, round),
            other => panic!("Get returned {other:?}"),
        }
        let later = format!("/w/{round}");
        other.change(put(&later, "v")).unwrap();
        notifications.expect(&changed(&later));
    }
    assert!(other.get("/lease").is_some());
    block_on(client.0.close());
    assert_eq!(other.get("/lease"), None, "it is still the same session");
}

pub fn a_change_in_flight_at_a_disconnect_times_out(kind: MetadataKind) {
    let root = Root::new(kind);
    let proxy = root.proxy();
    let client = client_at(&root.url_through(&[&proxy]), 4);
    client.change(put("/key", "old")).unwrap();
    proxy.black_hole();
    let write = client.submit(vec![put("/key", "new")]);
    assert_eq!(outcome(&write), Err(MetadataError::Timeout("/key".into())));
}

pub fn a_long_outage_loses_the_session_and_the_store_rejoins(kind: MetadataKind) {
    let root = Root::new(kind);
    let proxy = root.proxy();
    let (client, other) = (client_at(&root.url_through(&[&proxy]), 3), root.client());
    client.change(ephemeral("/lease")).unwrap();
    let (notifications, leases) = (client.watch("/w"), other.watch("/lease"));

    proxy.cut();
    // The second request outlasts the disconnect, and must not run in the next session.
    let pending = client.submit(vec![get("/late"), ephemeral("/late")]);
    notifications.expect(&SessionLost);
    let timeout = MetadataError::Timeout("/late".into());
    let replies = pending.recv_timeout(WAIT).unwrap();
    assert_eq!(replies[1], ephemeral("/late").failed(timeout));
    let error = client.change(ephemeral("/late")).unwrap_err();
    assert!(error.to_string().contains("the session is lost"), "{error}");

    proxy.heal();
    notifications.expect(&SessionEstablished);
    assert_eq!(client.get("/lease"), None);
    assert_eq!(client.get("/late"), None);
    leases.expect(&changed("/lease"));
    let has_lease = Condition::Key("/lease".into(), Expect::Version(0));
    let fenced = client.change(only_if(has_lease, put("/log", "v")));
    assert!(matches!(fenced, Err(MetadataError::BadVersion(path, _)) if path == "/lease"));
    client.change(ephemeral("/lease")).unwrap();
    other.change(put("/w/later", "v")).unwrap();
    notifications.expect(&changed("/w/later"));
}

pub fn the_session_moves_to_another_server(kind: MetadataKind) {
    let root = Root::new(kind);
    let (first, second) = (root.proxy(), root.proxy());
    second.cut();
    let client = client_at(&root.url_through(&[&first, &second]), 6);
    client.change(ephemeral("/lease")).unwrap();
    let notifications = client.watch("/");
    second.heal();
    first.black_hole();
    notifications.expect(&SessionEstablished);
    assert!(client.get("/lease").is_some());
}

pub fn a_full_queue_rejects_new_batches(kind: MetadataKind) {
    let root = Root::new(kind);
    let proxy = root.proxy();
    let client = client_at(&root.url_through(&[&proxy]), 30);
    proxy.cut();
    let value = Bytes::from(vec![0; MAX_VALUE_BYTES]);
    let count = MAX_PENDING_BYTES.div_ceil(MAX_VALUE_BYTES);
    let pending = client.submit(vec![put("/key", value); count]);
    let error = client.change(put("/other", "v")).unwrap_err();
    assert!(error.to_string().contains("queue is full"), "{error}");
    block_on(client.0.close());
    assert_eq!(pending.recv_timeout(WAIT).unwrap().len(), count);
}

pub fn an_unreachable_server_is_named(kind: MetadataKind) {
    let root = Root::new(kind);
    let proxy = root.proxy();
    proxy.cut();
    let options = Options {
        operation_timeout: Duration::from_millis(200),
        ..Options::default()
    };
    let error = block_on(connect(&root.url_through(&[&proxy]), &options)).unwrap_err();
    let expected = format!(
        "cannot connect to the metadata store at {}",
        proxy.address()
    );
    assert!(error.to_string().starts_with(&expected), "{error}");
}
