//! Requests while the server is reachable.

use crate::servers::support::*;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore,
    StoreUnderTest, Tree, suite,
};
use hulse_model::WallTime;
use hulse_remote_metadata::MAX_VALUE_BYTES;
use hulse_test_servers::MetadataKind;
use std::sync::{Arc, mpsc};

struct Adapter {
    root: Root,
    client: Client,
    watches: Vec<Notifications>,
}

impl StoreUnderTest for Adapter {
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        let mut replies = self.client.execute_all(requests);
        replies.extend(self.watches.iter().flat_map(|watch| watch.0.try_iter()));
        replies
    }

    fn end_session(&mut self) {
        block_on(self.client.0.close());
        self.client = self.root.client();
    }

    fn watch(&mut self, prefix: &str) {
        self.watches.push(self.client.watch(prefix));
    }

    fn largest_value_bytes(&self) -> usize {
        MAX_VALUE_BYTES
    }
}

pub fn passes_the_store_suite(kind: MetadataKind) {
    let root = Root::new(kind);
    let mut adapter = Adapter {
        client: root.client(),
        root,
        watches: Vec::new(),
    };
    suite::run(&mut adapter, "/suite");
}

/// A seeded generator of requests on a small tree whose keys are at depths 2 and 4.
struct Requests(u64);

impl Requests {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % limit
    }

    fn path(&mut self, depths: &[usize]) -> String {
        let depth = depths[self.below(depths.len() as u64) as usize];
        let names = (0..depth).map(|level| match level == 2 || self.below(2) == 0 {
            true => "/a",
            false => "/a-",
        });
        names.collect()
    }

    fn expect(&mut self) -> Expect {
        match self.below(5) {
            0 | 1 => Expect::Anything,
            2 => Expect::Absent,
            _ => Expect::Version(self.below(2) as i64),
        }
    }

    fn next(&mut self) -> MetadataRequest {
        let change = match self.below(8) {
            0 => return get(&self.path(&[1, 2, 3, 4])),
            1 => {
                let path = self.path(&[1, 2, 3]);
                return MetadataRequest::Children { op_id: 0, path };
            }
            2..5 => {
                let value = ["", "v"][self.below(2) as usize];
                write(
                    &self.path(&[2, 4]),
                    value,
                    self.expect(),
                    KeyKind::Persistent,
                )
            }
            _ => delete(&self.path(&[2, 4, 4]), self.expect()),
        };
        (0..self.below(3)).fold(change, |change, _| {
            let condition = match self.below(3) {
                0 => Condition::NoChildren(self.path(&[1, 3])),
                1 => Condition::Key(self.path(&[1, 2, 3, 4]), Expect::Absent),
                _ => Condition::Key(self.path(&[4]), self.expect()),
            };
            only_if(condition, change)
        })
    }
}

/// Covers empty keys with children, and parents that remain on ZooKeeper after their last child.
pub fn random_requests_match_the_reference_model(kind: MetadataKind) {
    let client = Root::new(kind).client();
    let (mut model, mut requests) = (Tree::default(), Requests(1));
    for step in 0..1000 {
        let request = requests.next();
        // On ZooKeeper, a key that is written after its children starts at version 1.
        let path = request.path();
        if model.get(path) == Ok(None)
            && model.children(path) != Ok(Vec::new())
            && matches!(model.clone().apply(&request, 1, WallTime(0)), (_, Some(_)))
        {
            continue;
        }
        let (expected, _) = model.apply(&request, 1, WallTime(0));
        let mut reply = client.execute(request.clone());
        if let MetadataReply::Got {
            result: Ok(Some((_, stat))),
            ..
        }
        | MetadataReply::Put {
            result: Ok((_, stat)),
            ..
        } = &mut reply
        {
            (stat.created_ms, stat.modified_ms, stat.incarnation) = (0, 0, 0);
        }
        assert_eq!(reply, expected, "step {step}: {request:?}");
    }
}

pub fn one_of_many_clients_gets_an_exclusive_child(kind: MetadataKind) {
    let root = Root::new(kind);
    let clients = [root.client(), root.client(), root.client()];
    for round in 0..20 {
        let attempts = clients.iter().enumerate().map(|(number, client)| {
            let child = ephemeral(&format!("/a/lock/{number}"));
            client.submit(vec![only_if(
                Condition::NoChildren("/a/lock".into()),
                child,
            )])
        });
        let attempts: Vec<_> = attempts.collect();
        let errors: Vec<_> = attempts.iter().filter_map(|a| outcome(a).err()).collect();
        assert_eq!(errors, vec![MetadataError::NotEmpty("/a/lock".into()); 2]);
        let holders = clients[0].children("/a/lock");
        assert_eq!(holders.len(), 1, "round {round}");
        let held = format!("/a/lock/{}", holders[0]);
        clients[0].change(delete(&held, Expect::Anything)).unwrap();
    }
}

pub fn keys_that_exclude_each_other_are_never_both_created(kind: MetadataKind) {
    let root = Root::new(kind);
    let (first, second) = (root.client(), root.client());
    for round in 0..20 {
        let (log, partitioned) = (format!("/log/{round}/t"), format!("/partitioned/{round}/t"));
        let create = |path: &str, other: &str| {
            let is_absent = Condition::Key(other.to_owned(), Expect::Absent);
            vec![only_if(is_absent, put(path, "v"))]
        };
        let attempts = [
            first.submit(create(&log, &partitioned)),
            second.submit(create(&partitioned, &log)),
        ];
        let created = attempts.iter().filter(|a| outcome(a).is_ok());
        assert_eq!(created.count(), 1, "round {round}");
    }
}

pub fn batches_that_share_a_path_complete_in_order(kind: MetadataKind) {
    let client = Root::new(kind).client();
    let (sender, completions) = mpsc::channel();
    for number in 0..300 {
        let path = "/key".to_owned();
        let mut batch = vec![MetadataRequest::Get {
            op_id: number,
            path,
        }];
        // Some batches take several round trips longer than their successors.
        if number % 10 == 0 {
            batch.insert(0, put("/key", number.to_string()));
            batch.insert(0, put(&format!("/slow/{number}/a/b/c/d/e"), "v"));
        }
        let sender = sender.clone();
        let on_replies = move |mut replies: Vec<_>| drop(sender.send(replies.pop()));
        client.0.submit(batch, Box::new(on_replies));
    }
    for number in 0..300 {
        let Some(MetadataReply::Got { op_id, result, .. }) =
            completions.recv_timeout(WAIT).unwrap()
        else {
            panic!("the last reply is not that of the last request");
        };
        assert_eq!(op_id, number);
        assert_eq!(result.unwrap().unwrap().0, (number / 10 * 10).to_string());
    }
}

pub fn an_own_change_is_reported_before_its_reply(kind: MetadataKind) {
    let client = Root::new(kind).client();
    let (sender, events) = mpsc::channel();
    let recorder = Arc::new(Recorder(sender.clone()));
    client.0.watch("/w", recorder).unwrap();
    for number in 0..50 {
        let (path, sender) = (format!("/w/{number}"), sender.clone());
        let on_replies = move |mut replies: Vec<_>| drop(sender.send(replies.remove(0)));
        client.0.submit(vec![put(&path, "v")], Box::new(on_replies));
        let earlier = events.iter().take_while(|event| event.op_id().is_none());
        let reports = earlier.filter(|event| *event == changed(&path)).count();
        assert_ne!(reports, 0, "{path}");
    }
}

pub fn an_oversized_value_is_rejected_without_a_disconnect(kind: MetadataKind) {
    let client = Root::new(kind).client();
    let notifications = client.watch("/");
    client.change(put("/key", "small")).unwrap();
    for size in [MAX_VALUE_BYTES + 1, 5 << 20] {
        let error = client.change(put("/key", vec![0; size])).unwrap_err();
        let reason = format!("the value has {size} bytes, at most 1000000 are allowed");
        assert_eq!(error, MetadataError::Io("/key".into(), reason));
    }
    assert_eq!(client.get("/key").unwrap().0, "small");
    client.change(put("/last", "v")).unwrap();
    notifications.expect(&changed("/last"));
}

pub fn a_listing_of_several_pages_is_complete(kind: MetadataKind) {
    let client = Root::new(kind).client();
    // In byte order `N-` lies between `N` and `N/x`.
    let keys = (0..1700).flat_map(|n| ["", "-", "/x"].map(|suffix| format!("/all/{n:04}{suffix}")));
    let (deep, direct): (Vec<String>, _) = keys.partition(|key| key.ends_with("/x"));
    for keys in [&direct[..1], &direct[1..], &deep] {
        let create = |key: &String| write(key, "v", Expect::Absent, KeyKind::Persistent);
        for reply in client.execute_all(keys.iter().map(create).collect()) {
            assert!(matches!(reply, MetadataReply::Put { result: Ok(_), .. }));
        }
    }
    let names: Vec<&str> = direct.iter().map(|key| &key["/all/".len()..]).collect();
    assert_eq!(client.children("/all"), names);
}
