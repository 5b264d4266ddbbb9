//! Chooses the disk operation at which the power is cut, and cuts it again and again.

use crate::deployment::Machine;
use crate::switches::Switch;
use crate::world::World;
use crate::{dice, outcome};
use hulse_bookie::Bookie;
use hulse_disk_log::LogSettings;
use hulse_io::Rng;
use hulse_sim_io::{DiskOp, OpKind, SimDisk, SyncInfo, SyncKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Kinds of operations that a cut is aimed at, so that the rare ones are hit as often as the common ones.
const KINDS: [&str; 26] = [
    "create log/segments/*.prep",
    "write log/segments/*.prep",
    "sync log/segments/*.prep",
    "rename log/segments/*.prep",
    "remove log/segments/*.prep",
    "write log/segments/*.spare",
    "sync log/segments/*.spare",
    "rename log/segments/*.spare",
    "remove log/segments/*.spare",
    "write log/segments/*.seg",
    "write log/segments/*.seg",
    "sync log/segments/*.seg",
    "sync log/segments/*.seg",
    "set_len log/segments/*.seg",
    "rename log/segments/*.seg",
    "remove log/segments/*.seg",
    "sync directory log/segments",
    "sync directory log",
    "create_dir log",
    "sync directory of the root",
    "create log/MANIFEST.new",
    "sync log/MANIFEST.new",
    "rename log/MANIFEST.new",
    "write metadata.redb",
    "sync metadata.redb",
    "set_len metadata.redb",
];

/// The startup sync that persists segment renames made by the previous process.
const STARTUP_DIR_SYNC: &str = "sync_dir log/segments while opening";

/// Whether a run of power cuts skips a kind of sync.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Syncs {
    All,
    Without(String),
}

/// The power cuts of one run.
const CUTS: u64 = 10;

/// How long a cut waits for its operation.
const PATIENCE: Duration = Duration::from_millis(1500);

/// The syncs that were skipped so far.
static SKIPS: AtomicU64 = AtomicU64::new(0);

/// Lists the syncs of a standalone broker in the outcome, and skips those that `syncs` names. Often
/// cuts its first start short.
pub fn watch_syncs(machine: &Machine, syncs: &Syncs) {
    match syncs {
        _ if dice::one_in(2) => {}
        Syncs::All => Cut::soon(&mut dice::fork()).arm(&machine.disk()),
        Syncs::Without(_) => {
            Cut::AfterSkip(dice::below(dice::pick(&[8, 40])) as u64).arm(&machine.disk())
        }
    }
    let (syncs, is_ready) = (syncs.clone(), machine.ready_flag());
    machine.disk().disable_sync(Box::new(move |sync| {
        let name = name_of_sync(sync, !is_ready.load(Ordering::Relaxed));
        let is_skipped =
            matches!(&syncs, Syncs::Without(skipped) if name.as_ref() == Some(skipped));
        SKIPS.fetch_add(is_skipped.into(), Ordering::Relaxed);
        outcome::current().syncs.extend(name);
        is_skipped
    }));
}

/// Cuts the power of a standalone broker, often just after a restart, which finds unsynced data.
pub async fn run(world: &World, syncs: &Syncs) {
    let (machine, rng) = (&world.sites[0].machines[0], &mut dice::fork());
    let (_held, disk) = (machine.hold().await, machine.disk());
    let skipped = match syncs {
        Syncs::All => None,
        Syncs::Without(name) => Some(name),
    };
    let mut interrupted = 0;
    for _ in 0..CUTS {
        world.start(machine);
        dice::pause(dice::pick(&[0, 2500, 2500])).await;
        if dice::below(3) <= usize::from(skipped.is_some()) {
            let before = skipped
                .filter(|_| dice::one_in(2))
                .map(|it| Cut::before(it, rng));
            before.unwrap_or_else(|| Cut::random(rng)).arm(&disk);
            match dice::one_in(4) {
                true => machine.stop().await,
                false => _ = machine.wait_for_end(PATIENCE).await,
            }
            interrupted += u32::from(disk.is_off());
            machine.kill();
            disk.kill();
            world.start(machine);
        }
        let after_skip = skipped
            .filter(|_| !dice::one_in(4))
            .map(|it| Cut::after_skip(it, rng));
        for cut in [
            after_skip.unwrap_or_else(|| Cut::random(rng)),
            Cut::soon(rng),
        ] {
            trace!("the power will be cut: {cut:?}");
            cut.arm(&disk);
            if machine.wait_for_end(PATIENCE).await {
                break;
            }
        }
        machine.cut_power();
        check_recovery(&disk, interrupted);
        outcome::count("power cuts");
        outcome::exercised(Switch::PowerCuts);
    }
}

/// A start finds no damage, and scans only the last segment. Each kill at a disk operation may leave
/// one more without a durable footer.
fn check_recovery(disk: &SimDisk, interrupted: u32) {
    // The broker's own start reports a log that does not open.
    let opened = Bookie::open(Arc::new(disk.snapshot()), LogSettings::new("log", [0; 16]));
    let report = opened.map(|it| it.recovery_report()).unwrap_or_default();
    if report.damaged + report.damaged_headers > 0 {
        outcome::fail("damage after a power cut", format!("{report:?}"));
    } else if report.scanned > 1 + interrupted {
        outcome::fail("startup scan too long", format!("{report:?}"));
    }
}

/// The disk operation at which the power is cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cut {
    /// After this many more operations.
    After(u64),
    /// After this many more operations of one kind.
    AfterOfKind(u64, &'static str),
    /// This many operations after the next skipped sync.
    AfterSkip(u64),
}

impl Cut {
    /// Picks a random cut.
    pub fn random(rng: &mut dyn Rng) -> Cut {
        match rng.below(8) {
            // Early enough to interrupt startup.
            0..=1 => Cut::After(rng.below(60)),
            2 => Cut::After(rng.below(400)),
            _ => {
                let kind = KINDS[rng.below(KINDS.len() as u64) as usize];
                Cut::AfterOfKind(rng.below(4), kind)
            }
        }
    }

    /// Picks a cut that triggers soon, provided that anything is written.
    pub fn soon(rng: &mut dyn Rng) -> Cut {
        Cut::After(rng.below(60))
    }

    /// Picks a kill point that leaves unsynced data for the skipped sync. Usually this is an entry
    /// sync, when entries are written but unconfirmed.
    pub fn before(sync: &str, rng: &mut dyn Rng) -> Cut {
        match sync == STARTUP_DIR_SYNC {
            true => Cut::AfterOfKind(rng.below(2), "rename log/segments/*.seg"),
            false => Cut::AfterOfKind(rng.below(8), "sync log/segments/*.seg"),
        }
    }

    /// Picks a cut that follows a skipped sync. A lost rename shows only once later synced data
    /// depends on it.
    pub fn after_skip(sync: &str, rng: &mut dyn Rng) -> Cut {
        if sync == STARTUP_DIR_SYNC && rng.chance(1, 2) {
            let kinds = ["rename log/segments/*.spare", "rename log/segments/*.seg"];
            let kind = kinds[rng.below(2) as usize];
            return Cut::AfterOfKind(rng.below(2), kind);
        }
        let max = [2, 8, 30, 200][rng.below(4) as usize];
        Cut::AfterSkip(rng.below(max))
    }

    /// Arms the disk to cut at this operation.
    pub fn arm(&self, disk: &SimDisk) {
        let skipped_before = SKIPS.load(Ordering::Relaxed);
        let seen = AtomicU64::new(0);
        let cut = self.clone();
        let count = move |matches: bool, after: u64| {
            matches && seen.fetch_add(1, Ordering::Relaxed) >= after
        };
        disk.cut_when(Box::new(move |operation| match cut {
            Cut::After(after) => count(true, after),
            Cut::AfterOfKind(after, kind) => count(name_of(operation) == kind, after),
            Cut::AfterSkip(after) => count(SKIPS.load(Ordering::Relaxed) > skipped_before, after),
        }));
    }
}

/// Names an operation by its verb and path pattern.
#[must_use]
pub fn name_of(operation: &DiskOp) -> String {
    let verb = match operation.kind {
        OpKind::Open => "open",
        OpKind::Create => "create",
        OpKind::CreateDir => "create_dir",
        OpKind::Read => "read",
        OpKind::Write => "write",
        OpKind::SetLen => "set_len",
        OpKind::Sync => "sync",
        OpKind::SyncDir => return format!("sync directory {}", directory(&operation.path)),
        OpKind::Rename => "rename",
        OpKind::Remove => "remove",
    };
    format!("{verb} {}", path_pattern(&operation.path))
}

/// Names a sync precisely enough to identify its call site. Returns `None` if nothing is dirty,
/// since skipping it would have no effect.
#[must_use]
pub fn name_of_sync(sync: &SyncInfo, while_opening: bool) -> Option<String> {
    if sync.kind == SyncKind::Dir {
        let change: Vec<String> = sync
            .last_change
            .as_deref()?
            .split(' ')
            .map(path_pattern)
            .collect();
        let directory = directory(&sync.path);
        // Startup has one call for everything the previous process left unsynced, and another after
        // removing a segment.
        let is_startup_sync = while_opening && !change.iter().eq(["remove", "log/segments/*.seg"]);
        return Some(match is_startup_sync && directory == "log/segments" {
            true => format!("sync_dir {directory} while opening"),
            false => format!("sync_dir {directory} ({})", change.join(" ")),
        });
    }
    sync.first_dirty_byte?;
    let call = if sync.kind == SyncKind::Data {
        "sync_data"
    } else {
        "sync_all"
    };
    let pattern = path_pattern(&sync.path);
    if !pattern.ends_with(".seg") {
        return Some(format!("{call} {pattern}"));
    }
    let opening = if while_opening { " while opening" } else { "" };
    Some(match (sync.kind, sync.reaches_end) {
        // A segment sealed early, by a shutdown or the next startup.
        (SyncKind::All, _) => format!("{call} {pattern} (footer)"),
        (_, true) => format!("{call} {pattern} (footer of a full one)"),
        (_, false) => format!("{call} {pattern} (entries){opening}"),
    })
}

fn directory(path: &str) -> &str {
    if path.is_empty() { "of the root" } else { path }
}

/// Replaces a numeric file stem with `*`.
fn path_pattern(path: &str) -> String {
    let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
    match name.rsplit_once('.') {
        Some((number, extension)) if number.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            format!("{directory}/*.{extension}")
        }
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests;
