//! A host with its disk and its one program.

use super::disk::{DISK_BYTES, HostDisk, embedded_keys};
use super::programs::{self, Control};
use super::{Site, settings};
use crate::plan::Plan;
use crate::switches::Switch;
use crate::{dice, outcome};
use bytes::Bytes;
use hulse_broker::handle::BrokerContext;
use hulse_sim_io::SimDisk;
use hulse_sim_os::Process;
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

/// How long a program has to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Broker,
    Bookie,
}

pub struct Machine {
    pub role: Role,
    pub site: usize,
    /// A bookie's id.
    pub name: String,
    host: Cell<Ipv4Addr>,
    disk: RefCell<HostDisk>,
    process: Cell<Option<Process>>,
    control: RefCell<Arc<Control>>,
    is_ready: Arc<AtomicBool>,
    /// Its holder decides when the program starts again.
    holder: Mutex<()>,
    is_retired: Cell<bool>,
    starts: Cell<u64>,
    /// The disk that each earlier process of a standalone broker has left.
    left_disks: RefCell<Vec<SimDisk>>,
}

/// A copy of a data directory.
pub struct DiskBackup {
    files: SimDisk,
    left_disks: Vec<SimDisk>,
}

impl Machine {
    pub(super) fn new(role: Role, site: usize, host: Ipv4Addr) -> Machine {
        let machine = Machine {
            role,
            site,
            name: format!("{role:?}-{}", host.octets()[3]).to_lowercase(),
            host: Cell::new(host),
            disk: RefCell::new(HostDisk {
                disk: SimDisk::new(),
                stalled_until: Arc::default(),
            }),
            process: Cell::new(None),
            control: RefCell::default(),
            is_ready: Arc::default(),
            holder: Mutex::new(()),
            is_retired: Cell::new(false),
            starts: Cell::new(0),
            left_disks: RefCell::default(),
        };
        machine.replace_disk(SimDisk::new());
        machine
    }

    pub fn host(&self) -> Ipv4Addr {
        self.host.get()
    }

    /// Both programs must have ended.
    pub fn swap_hosts(&self, other: &Machine) {
        self.host.swap(&other.host);
    }

    pub fn disk(&self) -> SimDisk {
        self.disk.borrow().disk.clone()
    }

    pub fn replace_disk(&self, disk: SimDisk) {
        disk.limit_bytes(Some(DISK_BYTES));
        self.disk.borrow_mut().disk = disk;
    }

    /// The metadata that each earlier process of a standalone broker has left, oldest first.
    pub fn keys_at_process_ends(&self) -> impl Iterator<Item = Vec<(String, Bytes)>> {
        let disks = self.left_disks.borrow().clone();
        disks.into_iter().map(|disk| embedded_keys(&disk))
    }

    /// The program must have ended.
    pub fn back_up(&self) -> DiskBackup {
        self.recover_disk();
        DiskBackup {
            files: self.disk().copy_of_files(),
            left_disks: self.left_disks.borrow().clone(),
        }
    }

    /// The program must have ended.
    pub fn restore(&self, backup: DiskBackup) {
        self.replace_disk(backup.files);
        self.left_disks.replace(backup.left_disks);
    }

    /// Brings the disk into the state in which the next process finds it.
    pub fn recover_disk(&self) {
        let disk = self.disk();
        match disk.is_off() {
            true => disk.restart(&mut dice::fork()),
            false => disk.kill(),
        }
    }

    pub fn stall_disk(&self, duration: Duration) {
        let until = &self.disk.borrow().stalled_until;
        *until.lock().expect("a panic ends the run") = hulse_sim_os::elapsed() + duration;
    }

    /// The running program.
    pub fn process(&self) -> Option<Process> {
        self.process.get().filter(|it| it.is_alive())
    }

    pub fn is_ready(&self) -> bool {
        self.process().is_some() && self.is_ready.load(Ordering::Relaxed)
    }

    /// Set once the latest process has started up.
    pub fn ready_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_ready)
    }

    /// The inside of a broker, for the checks of its memory and its leases.
    pub fn context(&self) -> Option<&'static BrokerContext> {
        (self.control.borrow().context.get().copied()).filter(|_| self.is_ready())
    }

    pub async fn hold(&self) -> MutexGuard<'_, ()> {
        self.holder.lock().await
    }

    pub fn try_hold(&self) -> Option<MutexGuard<'_, ()>> {
        self.holder.try_lock().ok().filter(|_| !self.is_retired())
    }

    /// It does not start again, unless it is reinstated.
    pub fn retire(&self) {
        self.is_retired.set(true);
    }

    pub fn reinstate(&self) {
        self.is_retired.set(false);
    }

    pub fn is_retired(&self) -> bool {
        self.is_retired.get()
    }

    /// Like `SIGTERM`, followed by `SIGKILL` if need be.
    pub async fn stop(&self) {
        trace!("{} is asked to stop", self.name);
        self.control.borrow().stop.notify_one();
        self.wait_for_end(STOP_TIMEOUT).await;
        self.kill();
    }

    /// Returns whether the program has ended within `limit`.
    pub async fn wait_for_end(&self, limit: Duration) -> bool {
        let ended = async {
            while self.process().is_some() {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(limit, ended).await.is_ok()
    }

    pub fn kill(&self) {
        if let Some(process) = self.process() {
            trace!("{} is killed", self.name);
            process.kill();
        }
    }

    pub fn cut_power(&self) {
        trace!("{} loses power", self.name);
        self.process().into_iter().for_each(Process::cut_power);
        self.disk().restart(&mut dice::fork());
    }

    /// Starts the program, unless it runs.
    pub fn start(&self, plan: &Plan, sites: &[Site]) {
        if self.process().is_some() || self.is_retired() {
            return;
        }
        trace!("{} starts on {}", self.name, self.host());
        outcome::count("starts");
        let disk = self.disk.borrow().clone();
        self.recover_disk();
        if sites[self.site].metadata.is_none() && self.is_ready.load(Ordering::Relaxed) {
            self.left_disks.borrow_mut().push(disk.disk.snapshot());
        }
        self.is_ready.store(false, Ordering::Relaxed);
        let control = Control {
            is_ready: self.ready_flag(),
            ..Control::default()
        };
        let (host, control) = (self.host(), Arc::new(control));
        self.control.replace(Arc::clone(&control));
        let process = match (self.role, sites[self.site].metadata.clone()) {
            (Role::Bookie, Some(server)) => {
                let (settings, is_apache) = (
                    settings::bookie(plan, self),
                    plan.has(Switch::ApacheBookies),
                );
                programs::spawn(host, move || {
                    programs::bookie(settings, is_apache, server, disk, control)
                })
            }
            (_, server) => {
                let settings = (
                    settings::broker(plan, sites, self),
                    settings::bookie_client(plan),
                );
                let earlier_starts = self.starts.replace(self.starts.get() + 1);
                // An ephemeral broker has no directory to back up.
                let is_backed_up = plan.has(Switch::EdgeRestore) && plan.edge() == Some(self.site);
                let instance = (plan.is_ephemeral() && !is_backed_up).then_some(earlier_starts);
                programs::spawn(host, move || {
                    programs::broker(settings, server, instance, disk, control)
                })
            }
        };
        self.process.set(Some(process));
    }
}
