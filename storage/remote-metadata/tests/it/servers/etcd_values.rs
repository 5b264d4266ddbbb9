//! The values that come with etcd's watch events.

use crate::servers::support::*;
use bytes::Bytes;
use hulse_metadata_store::{Expect, MetadataStore, SessionState, Stat, Watcher};
use hulse_remote_metadata::Options;
use hulse_test_servers::MetadataKind::Etcd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// `None` for a change without a value.
type Reported = Option<Option<(Bytes, Stat)>>;

struct Values(Sender<Reported>);

impl Watcher for Values {
    fn on_change(&self, _: &str) {
        _ = self.0.send(None);
    }

    fn on_value(&self, _: &str, found: Option<&(Bytes, Stat)>) {
        _ = self.0.send(Some(found.cloned()));
    }

    fn on_session(&self, _: SessionState) {}
}

fn watch(client: &Client, prefix: &str) -> Receiver<Reported> {
    let (sender, values) = channel();
    client.0.watch(prefix, Arc::new(Values(sender))).unwrap();
    client.watch(prefix);
    values
}

#[test]
#[ignore = "needs etcd"]
fn a_change_comes_with_its_value_if_it_is_in_the_store_of_its_key() {
    let (local, configuration) = (Root::new(Etcd), Root::new(Etcd));
    let client = Client::connect(&local.url(), &configuration.url(), &Options::default());
    let (local, configuration) = (local.client(), configuration.client());
    let values = watch(&client, "/");
    for change in [
        put("/a", ""),
        put("/a", "v"),
        delete("/a", Expect::Anything),
    ] {
        local.change(change).unwrap();
        assert_eq!(values.recv_timeout(WAIT), Ok(Some(local.get("/a"))));
    }
    for (store, path) in [(configuration, "/a"), (local, "/admin/policies/t")] {
        store.change(put(path, "foreign")).unwrap();
        assert_eq!(values.recv_timeout(WAIT), Ok(None));
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_change_that_a_read_has_overtaken_comes_without_its_value() {
    let root = Root::new(Etcd);
    let (proxy, writer) = (root.proxy(), root.client());
    let client = Client::connect(&root.url_through(&[&proxy]), "", &Options::default());
    let values = watch(&client, "/a");
    // The events exceed the stream's window, so most of them wait in the server.
    proxy.black_hole();
    writer.execute_all(vec![put("/a", vec![0; 500_000]); 40]);
    // A later change of another key does not make the last event outdated.
    writer.change(put("/other", "")).unwrap();
    let (sender, after_read) = channel();
    client.0.submit(
        vec![get("/a")],
        Box::new(move |_| _ = sender.send((values.try_iter().count(), values))),
    );
    proxy.heal();
    let (earlier, values) = after_read.recv_timeout(WAIT).unwrap();
    for version in earlier..40 {
        assert_eq!(values.recv_timeout(WAIT).unwrap().is_some(), version == 39);
    }
}
