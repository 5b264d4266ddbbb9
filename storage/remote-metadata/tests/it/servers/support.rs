//! A blocking client and a recorder of notifications.

use bytes::Bytes;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore,
    SessionState, Stat, Watcher,
};
use hulse_remote_metadata::{Options, RemoteStore, connect_with_configuration_store};
use hulse_test_servers::{Metadata, MetadataKind, Proxy};
use std::hash::{BuildHasher, RandomState};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// After this long, a test fails instead of waiting.
pub const WAIT: Duration = Duration::from_secs(60);

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.unwrap().block_on(future)
}

pub fn server(kind: MetadataKind) -> &'static Metadata {
    static SERVERS: [OnceLock<Metadata>; 2] = [OnceLock::new(), OnceLock::new()];
    SERVERS[kind as usize].get_or_init(|| Metadata::shared(kind).unwrap())
}

/// An unused subtree of a server.
pub struct Root {
    pub kind: MetadataKind,
    pub path: String,
}

impl Root {
    pub fn new(kind: MetadataKind) -> Root {
        let path = format!("/test-{:x}", RandomState::new().hash_one(0));
        Root { kind, path }
    }

    pub fn url(&self) -> String {
        format!("{}{}", server(self.kind).url(), self.path)
    }

    pub fn proxy(&self) -> Proxy {
        Proxy::start(&server(self.kind).addresses()[0]).unwrap()
    }

    pub fn url_through(&self, proxies: &[&Proxy]) -> String {
        let addresses: Vec<&str> = proxies.iter().map(|proxy| proxy.address()).collect();
        let scheme = match self.kind {
            MetadataKind::ZooKeeper => "zk:",
            MetadataKind::Etcd => "etcd:http://",
        };
        format!("{scheme}{}{}", addresses.join(","), self.path)
    }

    pub fn client(&self) -> Client {
        Client::connect(&self.url(), "", &Options::default())
    }
}

pub struct Client(pub Arc<RemoteStore>);

impl Client {
    pub fn connect(url: &str, configuration_url: &str, options: &Options) -> Client {
        let connect = connect_with_configuration_store(url, configuration_url, options);
        Client(block_on(connect).unwrap())
    }

    pub fn submit(&self, requests: Vec<MetadataRequest>) -> Receiver<Vec<MetadataReply>> {
        let (sender, receiver) = mpsc::channel();
        let on_replies = Box::new(move |replies| drop(sender.send(replies)));
        self.0.submit(requests, on_replies);
        receiver
    }

    pub fn execute_all(&self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        self.submit(requests).recv_timeout(WAIT).unwrap()
    }

    pub fn execute(&self, request: MetadataRequest) -> MetadataReply {
        self.execute_all(vec![request]).remove(0)
    }

    pub fn change(&self, request: MetadataRequest) -> Result<(), MetadataError> {
        outcome(&self.submit(vec![request]))
    }

    pub fn get(&self, path: &str) -> Option<(Bytes, Stat)> {
        match self.execute(get(path)) {
            MetadataReply::Got { result, .. } => result.unwrap(),
            other => panic!("Get returned {other:?}"),
        }
    }

    pub fn children(&self, path: &str) -> Vec<String> {
        let path = path.to_owned();
        match self.execute(MetadataRequest::Children { op_id: 0, path }) {
            MetadataReply::Children { result, .. } => result.unwrap(),
            other => panic!("Children returned {other:?}"),
        }
    }

    /// Returns once the watch is active.
    pub fn watch(&self, prefix: &str) -> Notifications {
        let (sender, receiver) = mpsc::channel();
        self.0.watch(prefix, Arc::new(Recorder(sender))).unwrap();
        self.get("/admin/policies/any");
        self.get("/any");
        Notifications(receiver)
    }
}

/// The result of a batch with one change.
pub fn outcome(replies: &Receiver<Vec<MetadataReply>>) -> Result<(), MetadataError> {
    match replies.recv_timeout(WAIT).unwrap().remove(0) {
        MetadataReply::Put { result, .. } => result.map(drop),
        MetadataReply::Deleted { result, .. } => result,
        other => panic!("a change returned {other:?}"),
    }
}

pub struct Recorder(pub Sender<MetadataReply>);

impl Watcher for Recorder {
    fn on_change(&self, path: &str) {
        let _ = self.0.send(changed(path));
    }

    fn on_session(&self, state: SessionState) {
        let _ = self.0.send(match state {
            SessionState::Lost => MetadataReply::SessionLost,
            SessionState::Established => MetadataReply::SessionEstablished,
        });
    }
}

pub struct Notifications(pub Receiver<MetadataReply>);

impl Notifications {
    /// Waits for a notification. No other session event may precede it.
    pub fn expect(&self, expected: &MetadataReply) {
        loop {
            match self.0.recv_timeout(WAIT) {
                Ok(notification) if notification == *expected => return,
                Ok(MetadataReply::Changed { .. }) => {}
                other => panic!("expected {expected:?}, got {other:?}"),
            }
        }
    }
}

pub fn changed(path: &str) -> MetadataReply {
    let path = path.to_owned();
    MetadataReply::Changed { path }
}

pub fn get(path: &str) -> MetadataRequest {
    let path = path.to_owned();
    MetadataRequest::Get { op_id: 0, path }
}

pub fn write(
    path: &str,
    value: impl Into<Bytes>,
    expect: Expect,
    kind: KeyKind,
) -> MetadataRequest {
    MetadataRequest::Put {
        op_id: 0,
        path: path.to_owned(),
        value: value.into(),
        expect,
        kind,
    }
}

pub fn put(path: &str, value: impl Into<Bytes>) -> MetadataRequest {
    write(path, value, Expect::Anything, KeyKind::Persistent)
}

pub fn ephemeral(path: &str) -> MetadataRequest {
    write(path, "", Expect::Absent, KeyKind::Ephemeral)
}

pub fn delete(path: &str, expect: Expect) -> MetadataRequest {
    MetadataRequest::Delete {
        op_id: 0,
        path: path.to_owned(),
        expect,
    }
}

pub fn only_if(condition: Condition, change: MetadataRequest) -> MetadataRequest {
    MetadataRequest::OnlyIf {
        conditions: vec![condition],
        change: Box::new(change),
    }
}
