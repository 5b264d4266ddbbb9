//! etcd over its quota.

use crate::servers::support::*;
use hulse_metadata_store::MetadataReply::{SessionEstablished, SessionLost};
use hulse_metadata_store::{Expect, KeyKind, MetadataError};
use hulse_remote_metadata::{FULL, Options};
use hulse_test_servers::{Metadata, Proxy};

#[test]
#[ignore = "needs etcd"]
fn a_full_store_is_read_and_all_clients_write_again_once_it_has_space() {
    let etcd = Metadata::start_small_etcd(&[]).unwrap();
    let proxy = Proxy::start(&etcd.addresses()[0]).unwrap();
    let connect = |url: &str| Client::connect(url, "", &Options::default());
    let (running, rejoining) = (connect(etcd.url()), connect(etcd.url()));
    running.change(put("/key", "value")).unwrap();
    running.change(ephemeral("/kept")).unwrap();
    etcd.fill().unwrap();

    let late = connect(&format!("etcd:http://{}", proxy.address()));
    let (of_rejoining, of_late) = (rejoining.watch("/w"), late.watch("/w"));
    rejoining.0.restart_session();
    of_rejoining.expect(&SessionLost);
    of_rejoining.expect(&SessionEstablished);
    let reconnect = || {
        proxy.cut();
        proxy.heal();
        of_late.expect(&SessionEstablished);
    };
    reconnect();
    let clients = [&running, &rejoining, &late];
    for client in clients {
        assert_eq!(client.get("/key").unwrap().0, "value");
        let unmet = write("/key", "", Expect::Absent, KeyKind::Persistent);
        for request in [put("/key", "new"), ephemeral("/key"), unmet] {
            let full = MetadataError::Io("/key".into(), FULL.into());
            assert_eq!(client.change(request), Err(full));
        }
    }

    etcd.free_space().unwrap();
    for (index, client) in clients.iter().enumerate() {
        let path = format!("/w/{index}");
        client.change(ephemeral(&path)).unwrap();
        assert!(running.get(&path).unwrap().1.ephemeral);
        of_late.expect(&changed(&path));
    }
    assert!(running.get("/kept").is_some());
    reconnect();
    block_on(late.0.close());
    assert_eq!(running.children("/w"), ["0", "1"]);
}
