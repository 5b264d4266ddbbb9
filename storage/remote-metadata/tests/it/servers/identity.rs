//! Several servers, or two stores, behind one URL.

use crate::servers::support::*;
use hulse_metadata_store::MetadataReply::SessionEstablished;
use hulse_remote_metadata::{Options, connect};
use hulse_test_servers::{Metadata, MetadataKind, Proxy};
use std::time::Duration;

fn options() -> Options {
    Options {
        session_timeout: Duration::from_secs(20),
        identity_paths: vec!["/id".to_owned()],
        ..Options::default()
    }
}

/// A store with an identity, and another one with the same root, each behind a proxy.
fn two_stores(kind: MetadataKind) -> (Root, Metadata, [Proxy; 2]) {
    let (root, other) = (Root::new(kind), Metadata::start(kind, 1).unwrap());
    root.client().change(put("/id", "own")).unwrap();
    let proxies = [root.proxy(), Proxy::start(&other.addresses()[0]).unwrap()];
    (root, other, proxies)
}

pub fn a_server_of_another_store_is_refused_and_ends_no_session(kind: MetadataKind) {
    let (root, other, [own, foreign]) = two_stores(kind);
    // The first server is chosen at random.
    let clients =
        [(); 6].map(|()| Client::connect(&root.url_through(&[&own, &foreign]), "", &options()));
    assert!(clients.iter().all(|client| client.get("/id").is_some()));
    clients[0].change(ephemeral("/lease")).unwrap();
    let notifications = clients[0].watch("/");
    own.cut();
    own.heal();
    notifications.expect(&SessionEstablished);
    assert!(clients[0].get("/lease").is_some());

    let url = format!("{}{}", other.url(), root.path);
    Client::connect(&url, "", &Options::default())
        .change(put("/id", "other"))
        .unwrap();
    let options = Options {
        operation_timeout: Duration::from_millis(500),
        ..options()
    };
    let error = block_on(connect(&root.url_through(&[&own, &foreign]), &options)).unwrap_err();
    assert!(
        error.to_string().contains("do not belong to one store"),
        "{error}"
    );
}

pub fn every_address_of_a_name_is_tried(kind: MetadataKind) {
    let root = Root::new(kind);
    let proxies = [root.proxy(), root.proxy()];
    let [first, second] = [0, 1].map(|at| proxies[at].address().rsplit(':').next().unwrap());
    // The name lists the ports.
    let url = root.url_through(&[&proxies[0]]);
    let url = url.replace(
        proxies[0].address(),
        &format!("p{first}.p{second}.invalid:1"),
    );
    let options = Options {
        session_timeout: Duration::from_secs(10),
        resolver: |name| {
            let ports = name
                .split('.')
                .filter_map(|it| it.strip_prefix('p')?.parse().ok());
            let all = ports
                .map(|port: u16| ([127, 0, 0, 1], port).into())
                .collect();
            Box::pin(std::future::ready(all))
        },
        ..Options::default()
    };
    let client = Client::connect(&url, "", &options);
    client.change(ephemeral("/lease")).unwrap();
    for paused in &proxies {
        paused.black_hole();
        assert!(client.get("/lease").is_some());
        paused.heal();
    }
}
