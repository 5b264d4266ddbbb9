//! etcd with authentication.

use crate::servers::support::*;
use hulse_metadata_store::MetadataReply::SessionEstablished;
use hulse_remote_metadata::{ConnectError, Credentials, Options, connect};
use hulse_test_servers::Metadata;

fn options(password: &str) -> Options {
    let (user, password) = ("hulse".to_owned(), password.to_owned());
    Options {
        credentials: Some(Credentials { user, password }),
        ..Options::default()
    }
}

#[test]
#[ignore = "needs etcd"]
fn tokens_are_renewed_for_requests_and_watches_and_after_a_restart() {
    let mut etcd = Metadata::start_small_etcd(&[]).unwrap();
    let client = Client::connect(etcd.url(), "", &options("hunter2"));
    client.change(ephemeral("/lease")).unwrap();
    etcd.require_user("hulse", "hunter2").unwrap();
    client.change(put("/key", "first")).unwrap();

    etcd.set_password("hulse", "hunter2").unwrap();
    let replies = client.execute_all((0..20).map(|i| put(&format!("/k/{i}"), "v")).collect());
    assert_eq!(client.children("/k").len(), 20, "{replies:?}");

    etcd.set_password("hulse", "hunter2").unwrap();
    let notifications = client.watch("/w");
    let other = Client::connect(etcd.url(), "", &options("hunter2"));
    other.change(put("/w/before", "v")).unwrap();
    // No reconnect was needed, or it would have been reported first.
    notifications.expect(&changed("/w/before"));

    etcd.servers[0].restart().unwrap();
    notifications.expect(&SessionEstablished);
    assert!(other.get("/lease").is_some());
    other.change(put("/w/after", "v")).unwrap();
    notifications.expect(&changed("/w/after"));
    block_on(client.0.close());
    assert_eq!(other.get("/lease"), None);
}

#[test]
#[ignore = "needs etcd"]
fn a_wrong_or_missing_password_is_named_but_not_shown() {
    let etcd = Metadata::start_small_etcd(&[]).unwrap();
    etcd.require_user("hulse", "hunter2").unwrap();
    let error = block_on(connect(etcd.url(), &options("hunter3"))).unwrap_err();
    assert!(matches!(error, ConnectError::Refused(..)), "{error}");
    let text = format!("{error} {:?}", options("hunter3"));
    assert!(
        text.contains("invalid user ID or password") && !text.contains("hunter"),
        "{text}"
    );

    // Only some versions refuse a lease without a user.
    let text = match block_on(connect(etcd.url(), &Options::default())) {
        Ok(store) => Client(store)
            .change(put("/key", "v"))
            .unwrap_err()
            .to_string(),
        Err(error) => error.to_string(),
    };
    assert!(text.contains("requires a user and password"), "{text}");
}
