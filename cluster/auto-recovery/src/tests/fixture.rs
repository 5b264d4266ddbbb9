//! Model bookies on loopback and a metadata store in memory.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hulse_bookkeeper_wire::extensions::identity_request;
use hulse_bookkeeper_wire::metadata::{self, LedgerMetadataFormat, Segment};
use hulse_bookkeeper_wire::registration::{Address, Registration};
use hulse_bookkeeper_wire::{
    DigestType, Digester, EncodedEntry, EntryHeader, MasterKey, Request, Response, Status,
};
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers::ledger_path;
use hulse_quorum::ModelBookie;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::lane::Attempt;
use crate::worker::Worker;
use crate::{Error, Settings, Store, marks};
use hulse_metadata_store::SharedStore;

const PASSWORD: &[u8] = b"secret";

/// Sees each request first, and may answer it with an error.
type Hook = Box<dyn FnMut(&Request) -> Option<Status> + Send>;

#[derive(Default)]
pub struct TestBookie {
    pub model: ModelBookie,
    pub hook: Option<Hook>,
    pub connections: usize,
}

/// The bookies are named `b0`, `b1` and so on.
pub struct Cluster {
    pub keys: SharedStore,
    pub store: Store,
    pub settings: Settings,
    bookies: Vec<(Address, Arc<Mutex<TestBookie>>)>,
}

pub fn entry(ledger: i64, entry: i64) -> EncodedEntry {
    let header = EntryHeader {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length: 100 * (entry + 1).cast_unsigned(),
    };
    Digester::new(DigestType::Mac, PASSWORD).encode(header, vec![entry as u8; 100].into())
}

fn names(bookies: &[usize]) -> Vec<String> {
    bookies.iter().map(|index| format!("b{index}")).collect()
}

impl Cluster {
    pub async fn start(count: usize) -> Cluster {
        let keys = SharedStore::default();
        let mut cluster = Cluster {
            store: Store::in_memory(&keys).0,
            keys,
            settings: Settings {
                settling_time: Duration::ZERO,
                open_ledger_grace_period: Duration::ZERO,
                retry_delay: Duration::from_millis(2),
                ..Settings::default()
            },
            bookies: Vec::new(),
        };
        for index in 0..count {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = Address::from_bookie_id(&listener.local_addr().unwrap().to_string());
            let bookie = Arc::<Mutex<TestBookie>>::default();
            cluster.bookies.push((address.unwrap(), bookie.clone()));
            tokio::spawn(async move {
                while let Ok((socket, _)) = listener.accept().await {
                    bookie.lock().unwrap().connections += 1;
                    tokio::spawn(serve(socket, bookie.clone()));
                }
            });
            let cookie = format!("/ledgers/cookies/b{index}");
            cluster.keys.set(&cookie, Some("cookie".into()));
            cluster.register(index, "available");
        }
        cluster
    }

    pub fn bookie(&self, index: usize) -> MutexGuard<'_, TestBookie> {
        self.bookies[index].1.lock().unwrap()
    }

    pub fn register(&self, index: usize, parent: &str) {
        self.deregister(index);
        let value = self.bookies[index].0.to_registration();
        (self.keys).set(&format!("/ledgers/{parent}/b{index}"), Some(value));
    }

    /// Registers a bookie at the address of the bookie `place`.
    pub fn register_at(&self, index: usize, place: usize, identity: Option<&str>) {
        let registration = Registration {
            address: Some(self.bookies[place].0.clone()),
            identity: identity.map(str::to_owned),
            ..Registration::default()
        };
        (self.keys).set(
            &format!("/ledgers/available/b{index}"),
            Some(registration.encode()),
        );
    }

    pub fn register_with_worker(&self, index: usize) {
        let registration = Registration {
            address: Some(self.bookies[index].0.clone()),
            runs_auto_recovery: true,
            ..Registration::default()
        };
        let path = format!("/ledgers/available/b{index}");
        self.keys.set(&path, Some(registration.encode()));
    }

    pub fn deregister(&self, index: usize) {
        for parent in ["available", "available/readonly"] {
            self.keys.set(&format!("/ledgers/{parent}/b{index}"), None);
        }
    }

    /// The bookie loses its disk and its registration.
    pub fn destroy(&self, index: usize) {
        self.deregister(index);
        self.bookie(index).model = ModelBookie::default();
    }

    /// An ordinary add.
    pub fn add(&self, index: usize, ledger: i64, id: i64) -> Result<(), Status> {
        let add = Request::Add {
            master_key: MasterKey::new(PASSWORD),
            entry: entry(ledger, id),
            recovery: false,
            high_priority: false,
        };
        match self.bookie(index).model.handle(add) {
            Response::Add { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }

    /// Writes an open ledger with two copies of each entry. A fragment is an ensemble and a number
    /// of entries.
    pub fn write_open(&self, ledger: i64, fragments: &[(&[usize], i64)]) {
        let quorum = Quorum {
            ensemble: fragments[0].0.len() as u32,
            write: 2,
            ack: 2,
        };
        let mut stored = metadata::open_ledger(quorum, vec![], DigestType::Mac, PASSWORD, vec![]);
        stored.segment.clear();
        let mut first = 0;
        for (ensemble, count) in fragments {
            stored.segment.push(Segment {
                ensemble_member: names(ensemble),
                first_entry_id: first,
            });
            for id in first..first + count {
                for copy in 0..2 {
                    let bookie = ensemble[(id as usize + copy) % ensemble.len()];
                    self.add(bookie, ledger, id).unwrap();
                }
            }
            first += count;
        }
        (self.keys).set(&ledger_path(ledger), Some(metadata::encode(&stored)));
    }

    pub fn write_closed(&self, ledger: i64, fragments: &[(&[usize], i64)]) {
        self.write_open(ledger, fragments);
        let count: i64 = fragments.iter().map(|(_, count)| count).sum();
        let length = 100 * count.cast_unsigned();
        let closed = metadata::closed(self.metadata(ledger), count - 1, length);
        (self.keys).set(&ledger_path(ledger), Some(metadata::encode(&closed)));
    }

    pub fn metadata(&self, ledger: i64) -> LedgerMetadataFormat {
        metadata::decode(&self.keys.get(&ledger_path(ledger)).unwrap()).unwrap()
    }

    /// The ensembles, such as `b0 b1 | b0 b2`.
    pub fn ensembles(&self, ledger: i64) -> String {
        let segments = self.metadata(ledger).segment.into_iter();
        let ensembles: Vec<String> = segments.map(|it| it.ensemble_member.join(" ")).collect();
        ensembles.join(" | ")
    }

    /// The intact entries that a bookie has.
    pub fn entries(&self, index: usize, ledger: i64) -> Vec<i64> {
        let all = self.bookie(index).model.entries(ledger).cloned();
        let all = all.unwrap_or_default().into_iter();
        let intact = all.filter(|(id, stored)| *stored == entry(ledger, *id).to_bytes());
        intact.map(|(id, _)| id).collect()
    }

    pub fn replace_entry(&self, index: usize, ledger: i64, id: i64, stored: Option<Bytes>) {
        let mut bookie = self.bookie(index);
        let entries = bookie.model.entries_mut(ledger).unwrap();
        entries.remove(&id);
        entries.extend(stored.map(|stored| (id, stored)));
    }

    pub async fn marked(&self) -> Vec<i64> {
        marks::list(&self.store).await.unwrap()
    }

    pub async fn mark(&self, ledger: i64, bookies: &[usize]) {
        let bookies = names(bookies);
        marks::mark(&self.store, ledger, &bookies).await.unwrap();
    }

    pub async fn marked_bookies(&self, ledger: i64) -> BTreeSet<String> {
        let mark = marks::Mark::read(&self.store, ledger).await.unwrap();
        mark.map(|mark| mark.bookies).unwrap_or_default()
    }

    pub async fn worker(&self) -> Worker {
        let worker = Worker::new(&self.store, &self.settings, "test", Arc::default());
        worker.await.unwrap()
    }

    /// One attempt of a new worker.
    pub async fn attempt(&self, ledger: i64) -> Result<Attempt, Error> {
        self.worker().await.attempt_all(&[ledger]).await.remove(0)
    }
}

async fn serve(mut socket: TcpStream, bookie: Arc<Mutex<TestBookie>>) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    let mut input = BytesMut::new();
    while socket.read_buf(&mut input).await? > 0 {
        let mut output = Vec::new();
        while let Some(request) = Request::decode(&mut input, 1 << 20).unwrap() {
            let response = answer(&mut bookie.lock().unwrap(), request);
            let rest = response.encode(&mut output).cloned();
            output.extend(rest.unwrap_or_default());
        }
        socket.write_all(&output).await?;
    }
    Ok(())
}

fn answer(bookie: &mut TestBookie, request: Request) -> Response {
    let hook = bookie
        .hook
        .as_mut()
        .filter(|_| request != identity_request());
    let refusal = hook.and_then(|hook| hook(&request));
    match (refusal, request) {
        (None, request) => bookie.model.handle(request),
        (Some(status), Request::Add { entry, .. }) => Response::Add {
            ledger: entry.header().ledger,
            entry: entry.header().entry,
            result: Err(status),
        },
        (Some(status), Request::Read { ledger, entry, .. }) => Response::Read {
            ledger,
            entry,
            result: Err(status),
        },
    }
}

pub async fn wait_until(mut is_done: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_done().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let limit = Duration::from_secs(120);
    tokio::time::timeout(limit, waiting).await.unwrap();
}
