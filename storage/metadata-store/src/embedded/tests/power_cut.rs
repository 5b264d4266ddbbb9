//! Cuts power at arbitrary operations and checks that confirmed changes survive and batches are
//! atomic.

use crate::api::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use crate::embedded::{EmbeddedStore, Settings};
use crate::tree::Tree;
use bytes::Bytes;
use hulse_io::Rng;
use hulse_model::WallTime;
use hulse_sim_io::{SimDisk, SimRng, SyncInfo, SyncKind};

type SkipSync = fn(&SyncInfo) -> bool;

/// A disk across several restarts, and the states that its store may be in.
struct Fixture {
    disk: SimDisk,
    rng: SimRng,
    settings: Settings,
    /// All confirmed changes.
    confirmed: Tree,
    /// The confirmed changes plus the batch in flight at the crash.
    unconfirmed: Option<Tree>,
    /// The store has been opened before, so it must exist.
    was_open: bool,
    batches: u64,
    cuts: u64,
}

impl Fixture {
    fn new(seed: u64, path: &str, skip_sync: Option<SkipSync>) -> Fixture {
        let disk = SimDisk::new();
        if let Some(skip_sync) = skip_sync {
            disk.disable_sync(Box::new(skip_sync));
        }
        let settings = Settings {
            path: path.to_owned(),
            cache_bytes: 64 << 10,
            must_exist: false,
            check_on_open: true,
        };
        let rng = SimRng::new(seed);
        Fixture {
            disk,
            rng,
            settings,
            confirmed: Tree::default(),
            unconfirmed: None,
            was_open: false,
            batches: 0,
            cuts: 0,
        }
    }

    fn cut_within(&mut self, operations: u64) {
        self.disk
            .cut_at(self.disk.operations() + 1 + self.rng.below(operations));
    }

    fn crash(&mut self) {
        if self.disk.is_off() || self.rng.chance(1, 2) {
            self.cuts += 1;
            self.disk.restart(&mut self.rng);
        } else {
            self.disk.kill();
        }
    }

    fn open(&mut self) -> Result<EmbeddedStore, String> {
        let settings = Settings {
            must_exist: self.was_open,
            ..self.settings.clone()
        };
        let opened = EmbeddedStore::open(&self.disk, &settings);
        self.was_open |= opened.is_ok();
        opened.map_err(|error| error.to_string())
    }

    /// Optionally crashes while opening, then opens and checks the store, applies batches and
    /// crashes.
    fn run_until_crash(&mut self) -> Result<(), String> {
        if self.rng.chance(1, 3) {
            self.cut_within(30);
            let opened = self.open();
            if let (Err(error), false) = (&opened, self.disk.is_off()) {
                return Err(format!("with the power on: {error}"));
            }
            self.disk.cut_at(u64::MAX);
            self.crash();
        }
        let mut store = self.open()?;
        self.check(&mut store)?;
        self.cut_within(80);
        while !self.disk.is_off() && !self.rng.chance(1, 12) {
            self.run_batch(&mut store)?;
        }
        self.disk.cut_at(u64::MAX);
        self.crash();
        Ok(())
    }

    fn run_batch(&mut self, store: &mut EmbeddedStore) -> Result<(), String> {
        let requests = self.random_batch();
        let now = WallTime(self.batches);
        let mut after = self.confirmed.clone();
        let wanted: Vec<MetadataReply> = requests
            .iter()
            .map(|request| after.apply(request, store.owner(), now).0)
            .collect();
        let got = store.step(now, requests);
        if got == wanted {
            self.confirmed = after;
            return Ok(());
        }
        let rejected = |reply: &MetadataReply| {
            matches!(
                reply,
                MetadataReply::Put {
                    result: Err(MetadataError::Io(..)),
                    ..
                } | MetadataReply::Deleted {
                    result: Err(MetadataError::Io(..)),
                    ..
                }
            )
        };
        if !self.disk.is_off() || !got.iter().all(rejected) {
            return Err(format!("got {got:?}, wanted {wanted:?}"));
        }
        self.unconfirmed = Some(after);
        Ok(())
    }

    /// Changes a few keys, plus one that identifies the batch.
    fn random_batch(&mut self) -> Vec<MetadataRequest> {
        self.batches += 1;
        let mark = Bytes::from(self.batches.to_string());
        let count = 1 + self.rng.below(6);
        let mut requests = Vec::new();
        for op_id in 0..count {
            let path = format!("/dir-{}/key-{}", self.rng.below(3), self.rng.below(8));
            let kinds = [
                KeyKind::Persistent,
                KeyKind::Persistent,
                KeyKind::Ephemeral,
                KeyKind::Sequential,
            ];
            let kind = kinds[usize::try_from(self.rng.below(4)).unwrap()];
            let size = if self.rng.chance(1, 10) {
                20_000
            } else {
                self.rng.below(300)
            };
            let value = Bytes::from(vec![op_id as u8; usize::try_from(size).unwrap()]);
            requests.push(match self.rng.below(4) {
                0 => MetadataRequest::Delete {
                    op_id,
                    path,
                    expect: Expect::Anything,
                },
                _ => MetadataRequest::Put {
                    op_id,
                    path,
                    value,
                    expect: Expect::Anything,
                    kind,
                },
            });
        }
        let mark = MetadataRequest::Put {
            op_id: count,
            path: "/mark".to_owned(),
            value: mark,
            expect: Expect::Anything,
            kind: KeyKind::Persistent,
        };
        requests.insert(usize::try_from(self.rng.below(count)).unwrap(), mark);
        requests
    }

    /// Checks that the store matches a possible state, which becomes the confirmed state.
    fn check(&mut self, store: &mut EmbeddedStore) -> Result<(), String> {
        let found = read_all(store)?;
        let owner = store.owner();
        let mut matched = None;
        for mut tree in [Some(self.confirmed.clone()), self.unconfirmed.take()]
            .into_iter()
            .flatten()
        {
            tree.end_other_sessions(owner);
            let keys: Vec<_> = tree
                .iter()
                .map(|(path, value, stat)| (path.to_owned(), value.clone(), stat))
                .collect();
            if keys == found {
                matched = Some(tree);
            }
        }
        let names: Vec<_> = found
            .iter()
            .map(|(path, _, stat)| format!("{path}@{}", stat.version))
            .collect();
        self.confirmed = matched.ok_or_else(|| format!("not what was confirmed: {names:?}"))?;
        Ok(())
    }
}

/// Every key, found by walking down from the root.
fn read_all(store: &mut EmbeddedStore) -> Result<Vec<(String, Bytes, crate::Stat)>, String> {
    let mut found = Vec::new();
    let mut parents = vec!["/".to_owned()];
    while let Some(parent) = parents.pop() {
        let request = MetadataRequest::Children {
            op_id: 0,
            path: parent.clone(),
        };
        let names = match store.step(WallTime(0), vec![request]).pop() {
            Some(MetadataReply::Children {
                result: Ok(names), ..
            }) => names,
            other => return Err(format!("children of {parent}: {other:?}")),
        };
        for name in names {
            let path = format!("{}{name}", crate::path::subtree_prefix(&parent));
            match store
                .step(
                    WallTime(0),
                    vec![MetadataRequest::Get {
                        op_id: 0,
                        path: path.clone(),
                    }],
                )
                .pop()
            {
                Some(MetadataReply::Got {
                    result: Ok(Some((value, stat))),
                    ..
                }) => found.push((path.clone(), value, stat)),
                Some(MetadataReply::Got {
                    result: Ok(None), ..
                }) => {}
                other => return Err(format!("{path}: {other:?}")),
            }
            parents.push(path);
        }
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(found)
}

/// Runs until `cuts` power cuts have occurred. Returns the first violation.
fn run_power_cuts(cuts: u64, path: &str, skip_sync: Option<SkipSync>) -> Result<(), String> {
    let mut survived = 0;
    let mut seed = 0;
    while survived < cuts {
        seed += 1;
        let mut fixture = Fixture::new(seed, path, skip_sync);
        for restart in 0..8 {
            fixture
                .run_until_crash()
                .map_err(|error| format!("seed {seed}, restart {restart}: {error}"))?;
        }
        survived += fixture.cuts;
    }
    Ok(())
}

const CUTS: u64 = 600;

#[test]
fn confirmed_changes_survive_power_cuts() {
    run_power_cuts(CUTS, "metadata.redb", None).unwrap();
}

#[test]
fn store_in_a_subdirectory_survives_power_cuts() {
    run_power_cuts(CUTS / 4, "state/meta/metadata.redb", None).unwrap();
}

/// Whether the run fails with some syncs disabled. Corruption may also make redb panic.
fn fails_without_sync(path: &'static str, skip_sync: SkipSync) -> bool {
    std::panic::catch_unwind(|| run_power_cuts(CUTS, path, Some(skip_sync)))
        .map_or(true, |result| result.is_err())
}

#[test]
fn file_sync_is_necessary() {
    assert!(fails_without_sync("metadata.redb", |sync| sync.kind
        == SyncKind::Data
        && sync.path == "metadata.redb"));
}

#[test]
fn directory_sync_is_necessary() {
    assert!(fails_without_sync("metadata.redb", |sync| sync.kind == SyncKind::Dir));
}

#[test]
fn ancestor_directory_syncs_are_necessary() {
    assert!(fails_without_sync("state/meta/metadata.redb", |sync| sync
        .kind
        == SyncKind::Dir
        && sync.path.is_empty()));
    assert!(fails_without_sync("state/meta/metadata.redb", |sync| sync
        .kind
        == SyncKind::Dir
        && sync.path == "state"));
}

/// Cuts power at every operation of store creation, with several seeds each.
fn run_power_cuts_during_creation(skip_sync: Option<SkipSync>) -> Result<(), String> {
    let whole = SimDisk::new();
    drop(EmbeddedStore::open(&whole, &Settings::default()).map_err(|error| error.to_string())?);
    for operation in 1..=whole.operations() {
        for seed in 0..6 {
            let disk = SimDisk::new();
            if let Some(skip_sync) = skip_sync {
                disk.disable_sync(Box::new(skip_sync));
            }
            disk.cut_at(operation);
            drop(EmbeddedStore::open(&disk, &Settings::default()));
            disk.restart(&mut SimRng::new(seed));
            let mut store = EmbeddedStore::open(&disk, &Settings::default())
                .map_err(|error| format!("cut at {operation}, seed {seed}: {error}"))?;
            let found = read_all(&mut store)?;
            if !found.is_empty() {
                return Err(format!(
                    "cut at {operation}, seed {seed}: {found:?} in a new store"
                ));
            }
        }
    }
    Ok(())
}

#[test]
fn creation_is_atomic() {
    run_power_cuts_during_creation(None).unwrap();
}

#[test]
fn new_file_sync_is_necessary() {
    let new_file =
        |sync: &SyncInfo| sync.kind == SyncKind::Data && sync.path == "metadata.redb.new";
    let outcome = std::panic::catch_unwind(|| run_power_cuts_during_creation(Some(new_file)));
    assert!(outcome.map_or(true, |result| result.is_err()));
}

#[test]
fn same_seed_gives_the_same_file() {
    let run = || {
        let mut fixture = Fixture::new(11, "metadata.redb", None);
        for _ in 0..10 {
            fixture.run_until_crash().unwrap();
        }
        (
            fixture.disk.operations(),
            fixture.disk.bytes_of("metadata.redb"),
        )
    };
    assert!(run() == run());
}
