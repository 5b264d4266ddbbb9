//! What the tasks of clients, operators and faults share. They all run on one thread.

use crate::audit::Inherited;
use crate::deployment::{Bucket, Machine, Role, Site};
use crate::plan::Plan;
use crate::switches::{Kind, Switch};
use crate::{dice, discards, failed_saves, operator, outcome};
use hulse_reference_model::{Answer, Delivery, Disturbance, Log, Model, Scope, Settings, TOPICS};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle, spawn_local};
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Setup,
    /// Clients work under faults and operators.
    Faults,
    /// No new fault or message, and no ack.
    Settling,
    /// Consumers stay connected and acknowledge everything.
    Draining,
    /// Clients leave.
    Closed,
}

/// What clients are told.
#[derive(Clone)]
pub struct Orders {
    pub phase: Phase,
    /// Sites and topics that they must stay away from, with the number of reasons.
    away: BTreeMap<(usize, usize), usize>,
}

impl Orders {
    pub fn may_use(&self, log: Log) -> bool {
        self.phase != Phase::Closed
            && self
                .away
                .get(&(log.site, log.topic))
                .is_none_or(|it| *it == 0)
    }
}

/// Kinds of work whose end the run waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// A fault or an operator's action.
    Disturbance,
    /// A fault that can delay a request for longer than its sender waits.
    Delay,
    /// A producer, a transaction or a consumer's request.
    Work,
}

/// Counts as an activity until it is dropped.
pub struct Busy(&'static World, Activity, String);

impl Drop for Busy {
    fn drop(&mut self) {
        let mut all = self.0.activities.borrow_mut();
        let at = all.iter().position(|it| (it.0, &it.1) == (self.1, &self.2));
        all.swap_remove(at.expect("it is listed"));
    }
}

pub struct World {
    pub plan: Plan,
    pub sites: Vec<Site>,
    pub bucket: Option<Bucket>,
    /// The number of partitions that the operator wants each topic to have.
    pub partitions: [Cell<u32>; TOPICS],
    /// The permits that each attached consumer has left, by its name.
    pub permits: RefCell<BTreeMap<String, i64>>,
    /// How often consumers have found a message damaged, by its id or its batch's topic and position.
    pub damaged_deliveries: RefCell<BTreeMap<String, u32>>,
    /// The subscriptions that have been told the end of a terminated log.
    pub ended: RefCell<BTreeSet<(usize, Log)>>,
    /// What the reader that follows each compacted view has got since it began.
    pub table_views: RefCell<BTreeMap<Log, Vec<Delivery>>>,
    /// Cleared while the operator prepares a hand-back of the first site.
    pub may_begin_transactions: Cell<bool>,
    pub inherited: RefCell<Inherited>,
    /// The tasks of the applications, by site.
    applications: RefCell<BTreeMap<usize, Vec<AbortHandle>>>,
    /// Where clients last found each log.
    owners: RefCell<BTreeMap<Log, Ipv4Addr>>,
    model: RefCell<Model>,
    orders: watch::Sender<Orders>,
    activities: RefCell<Vec<(Activity, String)>>,
}

impl World {
    pub fn new(plan: Plan) -> &'static World {
        let partitions = |topic| match plan.has(Switch::Partitions) {
            true => plan.choose(&format!("partitions {topic}"), &[1, 2, 3]),
            false => 0,
        };
        let mut model = Model::new(Settings {
            topology: plan.topology(),
            deduplicates: plan.has(Switch::Deduplication),
            retains_all: plan.retention().is_none(),
            clock_skew: plan.clock_skew(),
        });
        for site in 0..plan.sites() {
            for policy in operator::initial_policies(&plan) {
                model.begin_policy(Scope::site(site), policy);
            }
        }
        if plan.cuts.is_some() {
            model.disturb(Disturbance::Fault);
        }
        Box::leak(Box::new(World {
            sites: (0..plan.sites()).map(|it| Site::new(&plan, it)).collect(),
            bucket: plan.has(Switch::Offload).then(Bucket::start),
            partitions: std::array::from_fn(|topic| Cell::new(partitions(topic))),
            permits: RefCell::default(),
            damaged_deliveries: RefCell::default(),
            ended: RefCell::default(),
            table_views: RefCell::default(),
            may_begin_transactions: Cell::new(true),
            inherited: RefCell::default(),
            model: RefCell::new(model),
            orders: watch::Sender::new(Orders {
                phase: Phase::Setup,
                away: BTreeMap::new(),
            }),
            activities: RefCell::default(),
            owners: RefCell::default(),
            applications: RefCell::default(),
            plan,
        }))
    }

    pub fn has(&self, switch: Switch) -> bool {
        self.plan.has(switch)
    }

    /// Whether clients act on a switch now, which they do once in `count` times during the faults.
    pub fn acts(&self, switch: Switch, count: usize) -> bool {
        self.has(switch) && self.phase() == Phase::Faults && dice::one_in(count)
    }

    /// Tells or asks the model something at this moment, and reports what it finds.
    pub fn model<T>(&self, observe: impl FnOnce(&mut Model) -> T) -> T {
        let mut model = self.model.borrow_mut();
        model.advance(hulse_sim_os::elapsed());
        discards::pass_on(self, &mut model);
        failed_saves::pass_on(self, &mut model);
        let result = observe(&mut model);
        for finding in model.take_findings() {
            outcome::violated(finding.check, finding.text, finding.known);
        }
        result
    }

    /// The model's time.
    pub fn now(&self) -> Duration {
        self.model(|it| it.now())
    }

    /// Ends a change of the model. A request that was not answered may still be on its way.
    pub async fn end_change(&self, change: usize, answer: Answer, is_in_flight: bool) {
        if is_in_flight {
            self.let_requests_arrive().await;
        }
        self.model(|it| it.end_change(change, answer));
    }

    /// Waits until no fault can be holding back an earlier request.
    pub async fn let_requests_arrive(&self) {
        while !self.activities(Activity::Delay).is_empty() {
            sleep(Duration::from_millis(200)).await;
        }
        sleep(Duration::from_secs(1)).await;
    }

    /// The site to which the replicator for this cluster name sends.
    pub fn remote_site(&self, remote: &str) -> usize {
        // The edge link's remote has no site's name, and is the first site.
        self.sites
            .iter()
            .position(|site| site.name() == remote)
            .unwrap_or(0)
    }

    /// A lookup has led a client to this broker.
    pub fn see_owner(&self, log: Log, broker: Ipv4Addr) {
        self.owners.borrow_mut().insert(log, broker);
    }

    /// The logs that clients have found in a site.
    pub fn logs_in(&self, site: usize) -> Vec<Log> {
        self.owners
            .borrow()
            .keys()
            .copied()
            .filter(|log| log.site == site)
            .collect()
    }

    /// The logs that a machine's fault meets: those that a broker serves, or all of a bookie's site.
    pub fn logs_at(&self, machine: &Machine) -> Vec<Log> {
        let mut logs = self.logs_in(machine.site);
        if machine.role == Role::Broker {
            logs.retain(|log| self.owners.borrow()[log] == machine.host());
        }
        logs
    }

    pub fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.sites.iter().flat_map(|it| &it.machines)
    }

    pub fn start(&self, machine: &Machine) {
        machine.start(&self.plan, &self.sites);
    }

    pub fn phase(&self) -> Phase {
        self.orders.borrow().phase
    }

    pub fn set_phase(&self, phase: Phase) {
        trace!("--- {phase:?}");
        self.orders.send_modify(|it| it.phase = phase);
    }

    pub fn orders(&self) -> watch::Receiver<Orders> {
        self.orders.subscribe()
    }

    /// Starts a task of a site's applications.
    pub fn spawn_application(
        &self,
        site: usize,
        task: impl Future<Output = ()> + 'static,
    ) -> JoinHandle<()> {
        let task = spawn_local(task);
        let mut applications = self.applications.borrow_mut();
        applications
            .entry(site)
            .or_default()
            .push(task.abort_handle());
        task
    }

    /// Kills a site's applications with all that they hold, and starts new ones.
    pub fn restart_applications(&'static self, site: usize) {
        let tasks = self.applications.borrow_mut().remove(&site);
        tasks.iter().flatten().for_each(AbortHandle::abort);
        crate::client::start_site(self, site);
    }

    /// Clients leave a topic, or may return.
    pub fn keep_away(&self, site: usize, topic: usize, is_away: bool) {
        self.orders.send_modify(|orders| {
            let reasons = orders.away.entry((site, topic)).or_default();
            *reasons = if is_away { *reasons + 1 } else { *reasons - 1 };
        });
    }

    pub fn busy(&'static self, activity: Activity, name: impl ToString) -> Busy {
        let name = name.to_string();
        self.activities.borrow_mut().push((activity, name.clone()));
        Busy(self, activity, name)
    }

    /// A fault or an operator's action begins.
    pub fn disturb(&'static self, switch: Switch) -> Busy {
        let disturbance = match (switch, switch.kind()) {
            (_, Kind::Feature | Kind::Habit) | (Switch::PartialWrites, _) => None,
            (Switch::Latency, _) => Some(Disturbance::Latency),
            (Switch::Unloads, _) => Some(Disturbance::Unload),
            _ => Some(Disturbance::Fault),
        };
        if let Some(disturbance) = disturbance {
            self.model(|model| model.disturb(disturbance));
        }
        self.busy(Activity::Disturbance, switch)
    }

    /// Counts a transaction as work.
    pub fn busy_with_transaction(&'static self, site: usize) -> Busy {
        self.busy(Activity::Work, transaction_in(site))
    }

    pub fn has_transactions(&self, site: usize) -> bool {
        self.activities(Activity::Work)
            .contains(&transaction_in(site))
    }

    /// The names of those under way.
    pub fn activities(&self, activity: Activity) -> Vec<String> {
        let all = self.activities.borrow();
        Vec::from_iter(
            all.iter()
                .filter(|it| it.0 == activity)
                .map(|it| it.1.clone()),
        )
    }
}

fn transaction_in(site: usize) -> String {
    format!("a transaction in site {site}")
}

/// Repeats `attempt`, with growing pauses, until it succeeds or `seconds` have passed.
pub async fn eventually<T, E>(
    seconds: u64,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    let deadline = hulse_sim_os::elapsed() + Duration::from_secs(seconds);
    let mut pause = Duration::from_millis(100);
    loop {
        match attempt().await {
            Err(_) if hulse_sim_os::elapsed() < deadline => sleep(pause).await,
            result => return result,
        }
        pause = (pause * 3 / 2).min(Duration::from_secs(5));
    }
}
