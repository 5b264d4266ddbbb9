//! Injection of faults and admin operations. Each fault schedules its own end, and faults overlap.

use super::broker::{Input, broker_id};
use super::{ClusterSimulation, Event, Process, ProcessEvent, SESSION_TIMEOUT};
use hulse_io::Rng;
use hulse_ownership::Request;
use std::time::Duration;

/// The longest time between two faults.
const INTERVAL_MAX: Duration = Duration::from_millis(300);

/// The longest fault. More than half of them outlast a session.
const DURATION_MAX: Duration = Duration::from_millis(700);

/// How much later than the store a broker may notice that its session has ended.
const NOTICE_DELAY_MAX: Duration = Duration::from_millis(150);

/// Splits stop at this many bundles.
const BUNDLES_MAX: usize = 10;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    MetadataPartition,
    BookiePartition,
    ClientPartition,
    BookieCrash,
    Disconnect,
    Unload,
    Split,
    Drain,
    SwapAddresses,
    RollBackDisk,
    FlipBit,
    FillBookies,
    FillStore,
}

/// All are equally likely.
const FAULTS: [Fault; 18] = [
    Fault::Kill,
    Fault::Pause,
    Fault::Pause,
    Fault::MetadataPartition,
    Fault::BookiePartition,
    Fault::ClientPartition,
    Fault::BookieCrash,
    Fault::Disconnect,
    Fault::Unload,
    Fault::Unload,
    Fault::Split,
    Fault::Drain,
    Fault::SwapAddresses,
    Fault::RollBackDisk,
    Fault::FlipBit,
    Fault::FlipBit,
    Fault::FillBookies,
    Fault::FillStore,
];

impl ClusterSimulation {
    pub(super) fn schedule_fault(&mut self) {
        // Bursts hit a broker that is still reacting to the previous fault.
        let max = INTERVAL_MAX / if self.rng.chance(1, 3) { 20 } else { 1 };
        let delay = self.random_delay(max);
        self.events.schedule_after(delay, Event::Fault);
    }

    pub(super) fn inject_fault(&mut self) {
        if self.draining {
            return;
        }
        self.schedule_fault();
        let fault = FAULTS[self.rng.below(FAULTS.len() as u64) as usize];
        let topic = self.rng.below(self.plan.topics.len() as u64) as usize;
        let duration = self.random_delay(DURATION_MAX);
        let Some(instance) = self.choose_broker(topic) else {
            return;
        };
        self.log(format_args!(
            "fault: {fault:?} at broker {instance} for {duration:?}"
        ));
        self.faults_end = self
            .faults_end
            .max(self.now().after(duration + NOTICE_DELAY_MAX));
        match fault {
            Fault::Kill => {
                self.counts.add("fault: a broker is killed");
                self.end_broker(instance, SESSION_TIMEOUT, duration);
            }
            Fault::Pause => self.pause_broker(instance, duration),
            Fault::MetadataPartition => self.partition_metadata(instance, duration),
            Fault::BookiePartition => self.partition_bookies(instance, duration),
            Fault::ClientPartition => self.partition_clients(instance, duration),
            Fault::BookieCrash => self.take_bookie_down(duration),
            Fault::Disconnect => {
                let client = self.rng.below(self.clients.len() as u64) as usize;
                if let Some(id) = self.clients[client].link {
                    self.counts.add("fault: a connection breaks");
                    self.break_link(id);
                }
            }
            Fault::Unload => self.unload(instance, topic),
            Fault::Split => self.split(instance, topic),
            Fault::Drain => {
                self.process(instance).is_draining = true;
                self.schedule_input(self.now(), instance, Input::Drain);
            }
            Fault::SwapAddresses => {
                // The next owner must find the end of the open ledgers.
                if self.swap_addresses(duration) && self.rng.chance(1, 2) {
                    self.end_broker(instance, Duration::ZERO, duration);
                }
            }
            Fault::RollBackDisk => self.back_up_disk(duration),
            Fault::FlipBit => _ = self.flip_bit(),
            Fault::FillBookies => self.fill_bookies(),
            Fault::FillStore => {
                self.counts.add("operator: the metadata store is full");
                self.store_full_until = self.store_full_until.max(self.now().after(duration));
            }
        }
    }

    /// Prefers the topic's owner.
    fn choose_broker(&mut self, topic: usize) -> Option<u32> {
        let owner = self.owners[topic]
            .instance()
            .filter(|it| self.processes.contains_key(it));
        let any = self.rng.below(self.processes.len().max(1) as u64) as usize;
        let any = self.processes.keys().nth(any).copied();
        owner.filter(|_| self.rng.chance(2, 3)).or(any)
    }

    fn process(&mut self, instance: u32) -> &mut Process {
        self.processes.get_mut(&instance).expect("the broker runs")
    }

    fn pause_broker(&mut self, instance: u32, duration: Duration) {
        if self.process(instance).paused.is_some() {
            return;
        }
        self.process(instance).paused = Some(Vec::new());
        self.events
            .schedule_after(duration, Event::Resume(instance));
        if duration < SESSION_TIMEOUT {
            return self.counts.add("fault: a pause ends within the session");
        }
        self.counts.add("fault: a pause outlasts the session");
        self.schedule_expiry(instance, duration);
    }

    fn partition_metadata(&mut self, instance: u32, duration: Duration) {
        if self.process(instance).metadata.is_partitioned() {
            return;
        }
        self.begin_metadata_partition(instance);
        self.events.schedule_after(
            duration,
            Event::Process(instance, ProcessEvent::MetadataReachable),
        );
        if duration < SESSION_TIMEOUT {
            return self
                .counts
                .add("fault: a metadata partition ends within the session");
        }
        self.counts
            .add("fault: a metadata partition outlasts the session");
        // The broker may also give up before the store does.
        self.schedule_expiry(instance, SESSION_TIMEOUT - NOTICE_DELAY_MAX / 5);
    }

    /// The broker notices the expiry some time after `unaware_for`.
    fn schedule_expiry(&mut self, instance: u32, unaware_for: Duration) {
        let session = self.process(instance).metadata.session();
        self.events
            .schedule_after(SESSION_TIMEOUT, Event::ExpireSession(session));
        let delay = unaware_for + self.random_delay(NOTICE_DELAY_MAX);
        self.events.schedule_after(
            delay,
            Event::Process(instance, ProcessEvent::SessionLost(session)),
        );
    }

    /// Separates a broker from one bookie or from all.
    fn partition_bookies(&mut self, instance: u32, duration: Duration) {
        self.counts.add("fault: a broker cannot reach bookies");
        let (until, count) = (self.now().after(duration), self.bookies.len());
        let one = self.rng.below(count as u64) as usize;
        let bookies = if self.rng.chance(1, 4) {
            0..count
        } else {
            one..one + 1
        };
        for end in &mut self.process(instance).bookie_partitions[bookies] {
            *end = until.max(*end);
        }
    }

    fn partition_clients(&mut self, instance: u32, duration: Duration) {
        self.counts.add("fault: clients cannot reach a broker");
        let until = self.now().after(duration);
        let end = &mut self.process(instance).client_partition;
        *end = until.max(*end);
        for link in self
            .links
            .values_mut()
            .filter(|link| link.instance == instance)
        {
            link.up.stall(until);
            link.down.stall(until);
        }
    }

    fn take_bookie_down(&mut self, duration: Duration) {
        let bookie = self.rng.below(self.bookies.len() as u64) as usize;
        if self.restart_bookie(bookie, duration) {
            self.counts.add("fault: a bookie crashes");
        }
    }

    fn unload(&mut self, instance: u32, topic: usize) {
        let topic = &self.plan.topics[topic];
        let bundle = self.metadata.bundles(topic.namespace()).bundle_of(topic);
        let host = self.rng.below(self.cluster.brokers as u64) as usize;
        let destination = self.rng.chance(1, 2).then(|| broker_id(host));
        let request = Request::Unload {
            bundle,
            destination,
        };
        self.schedule_input(self.now(), instance, Input::Admin(request));
    }

    fn split(&mut self, instance: u32, topic: usize) {
        let topic = &self.plan.topics[topic];
        let bundles = self.metadata.bundles(topic.namespace());
        if bundles.ranges().len() < BUNDLES_MAX {
            let bundle = bundles.bundle_of(topic);
            let request = Request::Split {
                boundaries: vec![bundle.range.lower.midpoint(bundle.range.upper)],
                bundle,
                unload: self.rng.chance(1, 2),
            };
            self.schedule_input(self.now(), instance, Input::Admin(request));
        }
    }
}
