//! Both stores on one simulated disk, as in a standalone broker.

use super::Stores;
use bytes::Bytes;
use hulse_bookie::{Bookie, BookieReply, BookieRequest, LocalEffect, LocalLedgerStore};
use hulse_disk_log::LogSettings;
use hulse_ledger_store::{LedgerReply, LedgerRequest};
use hulse_metadata_store::{EmbeddedStore, Expect, KeyKind, MetadataReply, MetadataRequest};
use hulse_model::Now;
use hulse_sim_io::{SimDisk, SimRng};
use std::sync::Arc;

pub struct OnDisk {
    pub disk: SimDisk,
    bookie: Bookie,
    metadata: EmbeddedStore,
    local: LocalLedgerStore,
    rng: SimRng,
}

impl OnDisk {
    pub fn new(seed: u64) -> OnDisk {
        let disk = SimDisk::new();
        OnDisk {
            bookie: open_bookie(&disk),
            metadata: open_metadata(&disk),
            local: LocalLedgerStore::new("here:3181"),
            rng: SimRng::new(seed),
            disk,
        }
    }

    fn route_effects(
        &mut self,
        now: Now,
        effects: Vec<LocalEffect>,
        replies: &mut Vec<LedgerReply>,
    ) {
        let (mut effects, mut bookie, mut metadata) = (effects, Vec::new(), Vec::new());
        while !effects.is_empty() {
            for effect in effects.drain(..) {
                match effect {
                    LocalEffect::Metadata(request) => metadata.push(request),
                    LocalEffect::Bookie(request) => bookie.push(request),
                    LocalEffect::Reply(reply) => replies.push(reply),
                }
            }
            for reply in self.step_bookie(std::mem::take(&mut bookie)) {
                self.local.handle_bookie(reply, &mut effects);
            }
            for reply in self.metadata.step(now.wall, std::mem::take(&mut metadata)) {
                self.local.handle_metadata(reply, &mut effects);
            }
        }
    }

    fn step_bookie(&mut self, requests: Vec<BookieRequest>) -> Vec<BookieReply> {
        if requests.is_empty() {
            Vec::new()
        } else {
            self.bookie.step(requests)
        }
    }
}

fn open_bookie(disk: &SimDisk) -> Bookie {
    let mut settings = LogSettings::new("bookie", [7; 16]);
    settings.segment_bytes = 1024 * 1024;
    Bookie::open(Arc::new(disk.clone()), settings).expect("the bookie opens")
}

fn open_metadata(disk: &SimDisk) -> EmbeddedStore {
    EmbeddedStore::open(disk, &hulse_metadata_store::Settings::default())
        .expect("the metadata store opens")
}

impl Stores for OnDisk {
    fn step(
        &mut self,
        now: Now,
        ledgers: Vec<LedgerRequest>,
        metadata: Vec<MetadataRequest>,
    ) -> (Vec<LedgerReply>, Vec<MetadataReply>) {
        let (mut effects, mut replies) = (Vec::new(), Vec::new());
        for request in ledgers {
            self.local.handle_request(request, &mut effects);
        }
        self.route_effects(now, effects, &mut replies);
        (replies, self.metadata.step(now.wall, metadata))
    }

    fn put(&mut self, path: &str, value: &str) {
        let value = Bytes::copy_from_slice(value.as_bytes());
        let (path, expect, kind) = (path.to_owned(), Expect::Anything, KeyKind::Persistent);
        self.metadata.step(
            Now::default().wall,
            vec![MetadataRequest::Put {
                op_id: 0,
                path,
                value,
                expect,
                kind,
            }],
        );
    }

    /// Simulates a power failure.
    fn crash(&mut self) {
        self.disk.restart(&mut self.rng);
        self.bookie = open_bookie(&self.disk);
        self.metadata = open_metadata(&self.disk);
        self.local = LocalLedgerStore::new("here:3181");
    }
}
