//! The conformance suites of both stores.

use crate::servers::support::{Notifications, Process, SMALL_MESSAGES, settings};
use hulse_jetstream::Settings;
use hulse_ledger_store::{LedgerReply, LedgerRequest};
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_sim_io::SimRng;
use hulse_test_servers::{Nats, Proxy};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

struct Restartable {
    settings: Settings,
    process: Option<Process>,
    notifications: Vec<Receiver<MetadataReply>>,
    /// Cuts the connection after every tenth submission.
    proxy: Option<Proxy>,
    submissions: u64,
}

impl Restartable {
    fn new(url: String, stream: u64, proxy: Option<Proxy>) -> Restartable {
        let settings = Settings {
            stream: format!("suite-{stream}"),
            ..settings(url)
        };
        Restartable {
            process: Some(Process::start(&settings)),
            settings,
            notifications: Vec::new(),
            proxy,
            submissions: 0,
        }
    }

    fn process(&self) -> &Process {
        self.process.as_ref().unwrap()
    }
}

impl hulse_ledger_store::StoreUnderTest for Restartable {
    fn submit(&mut self, requests: Vec<LedgerRequest>) {
        self.process().client.submit(requests);
        self.submissions += 1;
        if let Some(proxy) = &self.proxy
            && self.submissions.is_multiple_of(10)
        {
            proxy.cut();
            proxy.heal();
        }
    }

    fn step(&mut self) -> Vec<LedgerReply> {
        let replies = &self.process().replies;
        let first = replies.recv_timeout(Duration::from_millis(10));
        first.into_iter().chain(replies.try_iter()).collect()
    }

    fn restart(&mut self) {
        self.process = None;
        self.process = Some(Process::start(&self.settings));
    }
}

impl hulse_metadata_store::StoreUnderTest for Restartable {
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        let mut replies = self.process().execute(requests);
        replies.extend(self.notifications.iter().flat_map(Receiver::try_iter));
        replies
    }

    fn end_session(&mut self) {
        hulse_ledger_store::StoreUnderTest::restart(self);
    }

    fn watch(&mut self, prefix: &str) {
        let (sender, receiver) = channel();
        let watcher = Arc::new(Notifications(sender));
        self.process().metadata.watch(prefix, watcher).unwrap();
        self.notifications.push(receiver);
    }
}

#[test]
#[ignore = "needs nats-server"]
fn the_ledger_store_suite_passes() {
    let (nats, mut streams) = (Nats::start().unwrap(), 0..);
    hulse_ledger_store::suite::run(|| {
        Box::new(Restartable::new(nats.url(), streams.next().unwrap(), None))
    });
}

#[test]
#[ignore = "needs nats-server"]
fn the_ledger_store_suite_passes_while_the_connection_is_cut() {
    let nats = Nats::start_with(SMALL_MESSAGES).unwrap();
    let make = |seed| -> Box<dyn hulse_ledger_store::StoreUnderTest> {
        let proxy = Proxy::start(nats.server.address()).unwrap();
        let url = format!("nats://{}", proxy.address());
        Box::new(Restartable::new(url, seed, Some(proxy)))
    };
    hulse_ledger_store::suite::run_with_faults(2, make, |seed| Box::new(SimRng::new(seed)));
}

#[test]
#[ignore = "needs nats-server"]
fn the_metadata_store_suite_passes() {
    let nats = Nats::start().unwrap();
    hulse_metadata_store::suite::run(&mut Restartable::new(nats.url(), 0, None), "/suite");
}
