//! A separate configuration store.

use crate::servers::support::*;
use hulse_metadata_store::{Condition, Expect};
use hulse_remote_metadata::Options;
use hulse_test_servers::MetadataKind;

pub fn each_key_is_in_the_store_that_pulsar_uses(kind: MetadataKind) {
    let (local, configuration) = (Root::new(kind), Root::new(kind));
    let client = Client::connect(&local.url(), &configuration.url(), &Options::default());
    let (local, configuration) = (local.client(), configuration.client());
    let notifications = client.watch("/");
    for (path, used, unused) in [
        ("/admin/clusters/c", &configuration, &local),
        ("/admin/policies/t", &configuration, &local),
        ("/admin/partitioned-topics/t/n/x", &configuration, &local),
        ("/admin/local-policies/t/n", &local, &configuration),
        ("/admin/configuration", &local, &configuration),
        ("/managed-ledgers/t/n/x", &local, &configuration),
    ] {
        used.change(put(path, "old")).unwrap();
        notifications.expect(&changed(path));
        assert_eq!(client.get(path).unwrap().0, "old");
        client.change(put(path, "new")).unwrap();
        assert_eq!(used.get(path).unwrap().0, "new");
        assert_eq!(unused.get(path), None);
    }
}

pub fn a_topic_and_the_deletion_of_its_namespace_exclude_each_other(kind: MetadataKind) {
    let (local, configuration) = (Root::new(kind).url(), Root::new(kind).url());
    let connect = || Client::connect(&local, &configuration, &Options::default());
    let (creator, deleter) = (connect(), connect());
    for round in 0..20 {
        let namespace = format!("/admin/policies/t/{round}");
        let logs = format!("/managed-ledgers/t/{round}");
        let log = format!("{logs}/x");
        creator.change(put(&namespace, "policies")).unwrap();
        let exists = Condition::Key(namespace.clone(), Expect::Version(0));
        let create = creator.submit(vec![only_if(exists, put(&log, "v"))]);
        let deletion = delete(&namespace, Expect::Version(0));
        let deletion = deleter.submit(vec![only_if(Condition::NoChildren(logs), deletion)]);
        let (is_created, is_deleted) = (outcome(&create).is_ok(), outcome(&deletion).is_ok());
        assert!(!(is_created && is_deleted), "round {round}");
        assert_eq!(creator.get(&log).is_some(), is_created);
        let policies = creator.get(&namespace).map(|(value, _)| value);
        assert_eq!(policies, (!is_deleted).then(|| "policies".into()));
    }
}
