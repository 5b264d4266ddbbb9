//! A random bookie workload and the checks that run after it crashes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use hulse_bookie::Bookie;
use hulse_disk_log::LogSettings;
use hulse_io::{Preallocation, Rng};
use hulse_sim_io::{DiskOp, OpKind, SimDisk, SimRng, SyncInfo};

pub const DIRECTORY: &str = "data/bookie";
const ROUNDS: u64 = 24;
const SEGMENT_BYTES: u32 = 12 * 1024;

/// How the workload crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashMode {
    /// Power is cut during the chosen operation.
    PowerCut,
    /// The process is killed at the operation, restarts and exposes the recovered entries. Then
    /// power is cut.
    KillThenCut,
    /// Syncs fail from the operation on, followed by a restart and a power cut.
    FailedSyncThenCut,
    /// Syncs fail from the operation on, and power is cut during the next recovery.
    FailedSyncThenCutInRecovery,
    /// One sync fails, the process continues, and power is cut some operations later.
    OneFailedSyncThenCut,
}

/// All crash modes.
pub const CRASH_MODES: [CrashMode; 5] = [
    CrashMode::PowerCut,
    CrashMode::KillThenCut,
    CrashMode::FailedSyncThenCut,
    CrashMode::FailedSyncThenCutInRecovery,
    CrashMode::OneFailedSyncThenCut,
];

/// The expected state of the bookie.
#[derive(Default)]
struct Model {
    /// Last confirmed entry of each ledger.
    confirmed: BTreeMap<i64, i64>,
    /// Last submitted entry of each ledger.
    sent: BTreeMap<i64, i64>,
    deleted: BTreeSet<i64>,
}

/// Number of mutating disk operations in a fault-free run.
pub fn operations_of(seed: u64) -> u64 {
    let disk = SimDisk::new();
    let mut model = Model::default();
    run(&disk, seed, &mut model);
    disk.operations()
}

/// Decides whether a sync is skipped.
pub type Skip = Arc<dyn Fn(&SyncInfo) -> bool + Send + Sync>;

thread_local! {
    static OPENING: Cell<bool> = const { Cell::new(false) };
}

/// Whether a bookie is being opened on this thread.
pub fn is_opening() -> bool {
    OPENING.get()
}

/// Crashes a workload at an operation, restarts and checks the result. `skip` selects syncs to
/// disable.
pub fn violation_after_cut(
    seed: u64,
    operation: u64,
    outcome: u64,
    mode: CrashMode,
    skip: Option<fn(&SyncInfo) -> bool>,
) -> Option<String> {
    let skip = move |sync: &SyncInfo| skip.is_some_and(|skip| skip(sync));
    violation_on(
        &SimDisk::new(),
        seed,
        operation,
        outcome,
        mode,
        Arc::new(skip),
    )
}

/// Like `violation_after_cut`, on a given disk.
pub fn violation_on(
    disk: &SimDisk,
    seed: u64,
    operation: u64,
    outcome: u64,
    mode: CrashMode,
    skip: Skip,
) -> Option<String> {
    disable(disk, &skip);
    let mut model = Model::default();
    let mut rng = SimRng::new(outcome.wrapping_mul(1_000_003) ^ operation);
    if mode == CrashMode::PowerCut {
        disk.cut_at(operation);
        run(disk, seed, &mut model);
    } else if mode == CrashMode::OneFailedSyncThenCut {
        fail_from(disk, operation, mode);
        disk.cut_at(operation + 1 + rng.below(60));
        run(disk, seed, &mut model);
        disk.clear_faults();
        disable(disk, &skip);
    } else {
        fail_from(disk, operation, mode);
        run(disk, seed, &mut model);
        disk.kill();
        disk.clear_faults();
        disable(disk, &skip);
        if mode == CrashMode::FailedSyncThenCutInRecovery {
            disk.cut_at(disk.operations() + 1 + rng.below(14));
        }
        // Entries that are visible after recovery count as confirmed.
        match open(disk, seed) {
            Ok(bookie) => model.confirm_visible(&bookie),
            Err(_) if disk.is_off() => {}
            Err(text) => return Some(text),
        }
    }
    disk.restart(&mut rng);
    if let Some(violation) = check(disk, seed, &model) {
        return Some(violation);
    }
    // The recovered state must survive another power cut.
    disk.restart(&mut rng);
    check(disk, seed, &model)
}

/// From `operation` on, fails all mutations (a process crash), all syncs (a failing disk) or one
/// sync.
fn fail_from(disk: &SimDisk, operation: u64, mode: CrashMode) {
    let (mut count, mut is_over) = (0, false);
    // Two of three failing disks also fail to create the poison marker.
    let fails_markers = mode != CrashMode::OneFailedSyncThenCut && !operation.is_multiple_of(3);
    let fault = move |op: &DiskOp| {
        if matches!(op.kind, OpKind::Open | OpKind::Read) {
            return None;
        }
        count += 1;
        let is_hit = mode == CrashMode::KillThenCut
            || op.kind == OpKind::Sync
            || (fails_markers && op.path.contains(".poisoned"));
        let fails = count >= operation && is_hit && !is_over;
        is_over |= fails && mode == CrashMode::OneFailedSyncThenCut;
        fails.then(|| io::Error::other("injected failure"))
    };
    disk.inject(Box::new(fault));
}

fn disable(disk: &SimDisk, skip: &Skip) {
    let skip = Arc::clone(skip);
    disk.disable_sync(Box::new(move |sync| skip(sync)));
}

fn settings(seed: u64) -> LogSettings {
    LogSettings {
        segment_bytes: SEGMENT_BYTES,
        spares_max: 1,
        burst_spares_max: 3,
        // Forces frequent reopening of segments.
        open_files_max: 1,
        ..LogSettings::new(DIRECTORY, [seed as u8; 16])
    }
}

fn open(disk: &SimDisk, seed: u64) -> Result<Bookie, String> {
    OPENING.set(true);
    let opened = Bookie::open(Arc::new(disk.clone()), settings(seed));
    OPENING.set(false);
    opened.map_err(|error| format!("cannot open: {error}"))
}

/// The workloads from this seed on also write sync markers.
pub const FIRST_SEED_WITH_MARKERS: u64 = 20;

/// Appends, commits, deletes, closes and reopens until done or the disk fails.
fn run(disk: &SimDisk, seed: u64, model: &mut Model) {
    let mut rng = SimRng::new(seed);
    let Ok(mut bookie) = open(disk, seed) else {
        return;
    };
    let mut ledgers: Vec<i64> = vec![1, 2];
    let mut next_ledger = 3;
    for _ in 0..ROUNDS {
        for _ in 0..=rng.below(4) {
            let ledger = ledgers[rng.below(ledgers.len() as u64) as usize];
            let entry = model.sent.get(&ledger).map_or(0, |last| last + 1);
            model.sent.insert(ledger, entry);
            bookie.append(
                ledger,
                entry,
                entry - 1,
                length(ledger, entry),
                body(ledger, entry),
            );
        }
        for done in bookie.commit() {
            if done.result.is_ok() {
                model.confirmed.insert(done.ledger, done.entry);
            }
        }
        if seed >= FIRST_SEED_WITH_MARKERS && rng.chance(1, 3) {
            bookie.mark_synced();
        }
        if bookie.poison_reason().is_some() || disk.is_off() {
            return;
        }
        match rng.below(8) {
            0 | 1 => {
                let at = rng.below(ledgers.len() as u64) as usize;
                let gone = std::mem::replace(&mut ledgers[at], next_ledger);
                next_ledger += 1;
                model.deleted.insert(gone);
                bookie.delete_ledger(gone);
            }
            2 => drop(bookie.spares().prepare(Preallocation::ZeroFill)),
            // Covers both completed and cancelled compactions.
            4 => bookie.compact_now(),
            5 => {
                let chunks = rng.below(3);
                let mut written = 0;
                let mut on_progress = |_| {
                    written += 1;
                    written < chunks
                };
                let done = bookie
                    .start_compaction()
                    .map(|work| work.run(&mut on_progress));
                done.into_iter()
                    .for_each(|mut done| while !bookie.apply_compaction(&mut done, 1) {});
            }
            3 => {
                let closed = bookie.close();
                drop(bookie);
                match (closed, open(disk, seed)) {
                    (Ok(_), Ok(opened)) => bookie = opened,
                    _ => return,
                }
            }
            _ => {}
        }
        if disk.is_off() {
            return;
        }
    }
}

fn check(disk: &SimDisk, seed: u64, model: &Model) -> Option<String> {
    let mut bookie = match open(disk, seed) {
        Ok(bookie) => bookie,
        Err(text) => return Some(text),
    };
    let report = bookie.recovery_report();
    if report.damaged > 0 || report.damaged_headers > 0 {
        return Some(format!(
            "recovery found damage that a power cut cannot cause: {report:?}"
        ));
    }
    if report.scanned > 1 {
        return Some(format!("{} segments had to be scanned", report.scanned));
    }
    for (&ledger, &sent) in &model.sent {
        if model.deleted.contains(&ledger) {
            continue;
        }
        let confirmed = model.confirmed.get(&ledger).copied().unwrap_or(-1);
        if let Some(text) = check_ledger(&bookie, ledger, confirmed, sent) {
            return Some(text);
        }
    }
    check_appends(&mut bookie)
}

fn check_ledger(bookie: &Bookie, ledger: i64, confirmed: i64, sent: i64) -> Option<String> {
    let (last, sum) = match bookie.last_entry(ledger) {
        Ok(end) => end,
        Err(error) => return Some(format!("ledger {ledger}: {error}")),
    };
    if last < confirmed || last > sent {
        return Some(format!(
            "ledger {ledger} ends at {last}; confirmed {confirmed}, sent {sent}"
        ));
    }
    if last >= 0 && sum != length(ledger, last) {
        return Some(format!("ledger {ledger} has {sum} bytes"));
    }
    let mut next = 0;
    while next <= last {
        let found = match bookie.reader().read(ledger, next, last, 1500) {
            Ok(found) => found,
            Err(error) => return Some(format!("{error}; confirmed up to {confirmed}")),
        };
        for entry in found {
            if entry.entry != next || entry.body != body(ledger, next) {
                return Some(format!(
                    "entry {ledger}:{next} reads back as something else"
                ));
            }
            next += 1;
        }
    }
    None
}

/// The bookie must accept appends after recovery.
fn check_appends(bookie: &mut Bookie) -> Option<String> {
    let ledger = 1_000_000;
    let next = bookie.last_entry(ledger).map_or(0, |(last, _)| last + 1);
    bookie.append(
        ledger,
        next,
        next - 1,
        length(ledger, next),
        body(ledger, next),
    );
    let replies = bookie.commit();
    match replies.first().map(|done| &done.result) {
        Some(Ok(())) => check_ledger(bookie, ledger, next, next),
        other => Some(format!("an append after recovery failed: {other:?}")),
    }
}

impl Model {
    fn confirm_visible(&mut self, bookie: &Bookie) {
        for &ledger in self.sent.keys() {
            if let Ok((last, _)) = bookie.last_entry(ledger)
                && last >= 0
                && !self.deleted.contains(&ledger)
            {
                let confirmed = self.confirmed.entry(ledger).or_insert(-1);
                *confirmed = last.max(*confirmed);
            }
        }
    }
}

fn body_bytes(ledger: i64, entry: i64) -> u64 {
    SimRng::new((ledger as u64) << 32 | entry as u64).below(900)
}

fn body(ledger: i64, entry: i64) -> Bytes {
    let mut rng = SimRng::new((ledger as u64) << 20 ^ entry as u64);
    let count = body_bytes(ledger, entry) as usize;
    let words = std::iter::repeat_with(|| rng.next_u64().to_be_bytes());
    words.flatten().take(count).collect()
}

fn length(ledger: i64, entry: i64) -> u64 {
    (0..=entry).map(|entry| body_bytes(ledger, entry)).sum()
}
