//! The state of one broker's part in the cluster, and input dispatch.

use crate::holdings::{Holding, Phase};
use crate::interface::{ClusterCounters, Effect, Input, Settings};
use crate::key::{Key, Lease};
use crate::mirror::{Mirror, Update};
use crate::records::BrokerAddress;
use crate::requests::Requests;
use crate::view::{Namespace, View};
use hulse_load_manager::{LoadManager, LoadReport, LoadTracker};
use hulse_model::metadata::MetadataReply;
use hulse_model::{Bundle, BundleRange, Instant, NamespaceName, Now, OpId};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How often the leader looks for bundles that have had no owner since it started. The first time
/// is this long after the start, so that the first broker of a cluster does not take them all.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Periodic work.
#[derive(Clone, Copy)]
enum Job {
    Measure,
    Split,
    Shed,
    Sweep,
}

/// One broker's part in the cluster: its registration, its bundles and its lookups.
pub struct Ownership {
    pub(crate) settings: Settings,
    pub(crate) cluster: String,
    pub(crate) address: Arc<BrokerAddress>,
    pub(crate) instance: u64,

    pub(crate) mirror: Mirror,
    pub(crate) view: View,
    pub(crate) has_session: bool,
    /// Whether the view has been loaded in this session. It stays usable during a reconnect.
    pub(crate) is_current: bool,
    /// The ranges that changed and have yet to be compared with what should be.
    pub(crate) dirty: BTreeSet<Bundle>,
    pub(crate) is_all_dirty: bool,
    /// When a range becomes dirty.
    pub(crate) timers: BTreeSet<(Instant, Bundle)>,
    jobs: [(Job, Duration, Instant); 4],

    pub(crate) holdings: BTreeMap<Bundle, Holding>,
    /// The listings in flight that check a new lease.
    pub(crate) checks: BTreeMap<OpId, (Bundle, Lease)>,
    pub(crate) last_serial: u64,
    pub(crate) requests: Requests,
    /// `Some` once draining has begun, with the bundles handed over so far.
    pub(crate) draining: Option<BTreeSet<Bundle>>,
    pub(crate) has_left: bool,

    pub(crate) load_manager: LoadManager,
    pub(crate) load_tracker: LoadTracker,
    pub(crate) report: LoadReport,
    pub(crate) is_report_due: bool,
    pub(crate) counters: ClusterCounters,
}

/// Each job with its interval and its first run.
fn schedule_jobs(settings: &Settings, now: Now) -> [(Job, Duration, Instant); 4] {
    let jobs = [
        (Job::Measure, settings.load.report_interval),
        (Job::Split, settings.load.split_interval),
        (Job::Shed, settings.load.shedding_interval),
        (Job::Sweep, SWEEP_INTERVAL),
    ];
    jobs.map(|(job, interval)| {
        // An interval of zero must not keep the broker busy.
        let interval = interval.max(Duration::from_millis(100));
        (job, interval, now.instant.after(interval))
    })
}

/// The time and effect buffer of one `handle` call.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<Effect>,
}

impl Ownership {
    /// Creates the state machine of a broker in `cluster` whose store has a session. `instance`
    /// must be unique to this start. The first input, such as `Timeout`, begins to join.
    pub fn new(
        settings: Settings,
        cluster: String,
        address: BrokerAddress,
        instance: u64,
        version: &str,
        now: Now,
    ) -> Ownership {
        let url = |url: &Option<String>| url.clone().unwrap_or_default();
        let (web_url, binary_url) = (url(&address.web_url), url(&address.binary_url));
        let mut report = LoadReport::new(&address.id, &web_url, &binary_url);
        report.start_timestamp = now.wall.0;
        report.broker_version_string = version.to_owned();
        let mut mirror = Mirror::default();
        mirror.reload();
        Ownership {
            cluster,
            address: Arc::new(address),
            instance,
            mirror,
            view: View::default(),
            has_session: true,
            is_current: false,
            dirty: BTreeSet::new(),
            is_all_dirty: false,
            timers: BTreeSet::new(),
            jobs: schedule_jobs(&settings, now),
            holdings: BTreeMap::new(),
            checks: BTreeMap::new(),
            last_serial: 0,
            requests: Requests::default(),
            draining: None,
            has_left: false,
            load_manager: LoadManager::new(settings.load.clone()),
            load_tracker: LoadTracker::new(settings.load.clone()),
            report,
            is_report_due: false,
            counters: ClusterCounters::default(),
            settings,
        }
    }

    /// Replaces the settings. No job is postponed.
    pub fn change_settings(&mut self, now: Now, settings: Settings) {
        for (job, (_, interval, due)) in self.jobs.iter_mut().zip(schedule_jobs(&settings, now)) {
            (job.1, job.2) = (interval, job.2.min(due));
        }
        self.load_manager.change_settings(settings.load.clone());
        self.load_tracker.change_settings(settings.load.clone());
        self.settings = settings;
    }

    /// Handles one input and appends the resulting effects.
    pub fn handle(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        let ctx = &mut Context { now, effects };
        match input {
            Input::Metadata(replies) => {
                for reply in replies {
                    self.on_metadata(ctx, reply);
                }
            }
            Input::Request { id, request } => self.on_request(ctx, id, request),
            Input::Released { bundle, lease } => self.on_released(&bundle, &lease),
            Input::Load { bundles, cpu } => self.on_load(now, bundles, cpu),
            Input::Drain => {
                self.draining.get_or_insert_default();
                self.is_all_dirty = true;
            }
            Input::Timeout => {}
        }
        if self.has_session && !self.is_current && self.mirror.is_loaded() {
            self.is_current = true;
            self.is_all_dirty = true;
        }
        self.run_timers(ctx);
        self.advance_dirty(ctx);
        if !self.has_left {
            self.advance_membership(ctx);
        }
        self.expire_requests(ctx);
        if self.has_session {
            self.mirror.flush(now.instant, ctx.effects);
        }
    }

    /// When the next `Timeout` is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.jobs.iter().map(|(.., due)| *due).min(),
            self.timers.first().map(|(due, _)| *due),
            self.requests.next_deadline(),
            self.mirror.next_deadline().filter(|_| self.has_session),
        ])
    }

    /// The bundles that this broker serves.
    pub fn owned_bundles(&self) -> impl Iterator<Item = &Bundle> {
        let holdings = self.holdings.iter();
        let served = holdings.filter(|(_, h)| matches!(h.phase, Phase::Serving | Phase::Leaving));
        served.map(|(bundle, _)| bundle)
    }

    /// The id of the owner of each bundle that has one.
    pub fn owners(&self) -> BTreeMap<Bundle, String> {
        let bundles = self.view.namespaces.iter().flat_map(|(name, namespace)| {
            namespace.owners.keys().map(|&range| Bundle {
                namespace: name.clone(),
                range,
            })
        });
        let owned = |bundle| Some((self.view.owner(&bundle)?.address.id.clone(), bundle));
        let owned = bundles.filter_map(owned);
        owned.map(|(id, bundle)| (bundle, id)).collect()
    }

    /// The counters for metrics.
    pub fn counters(&self) -> ClusterCounters {
        ClusterCounters {
            requests_waiting: self.requests.len() as u64,
            ..self.counters
        }
    }

    pub(crate) fn holdings_in(&self, name: &NamespaceName) -> impl Iterator<Item = &Holding> {
        let bundle = |at| Bundle {
            namespace: name.clone(),
            range: BundleRange {
                lower: at,
                upper: at,
            },
        };
        let held = self.holdings.range(bundle(0)..=bundle(u32::MAX));
        held.map(|(_, holding)| holding)
    }

    fn on_metadata(&mut self, ctx: &mut Context<'_>, reply: MetadataReply) {
        match reply {
            MetadataReply::Changed { path } => self.mirror.refresh(path),
            MetadataReply::SessionLost => {
                self.counters.sessions_lost += u64::from(self.has_session);
                (self.has_session, self.is_current) = (false, false);
                self.is_all_dirty = true;
                // Now, because a new session may follow in the same input.
                self.advance_dirty(ctx);
            }
            MetadataReply::SessionEstablished => {
                self.has_session = true;
                self.mirror.reload();
            }
            reply => match self.mirror.on_reply(ctx.now.instant, reply) {
                Some(Update::Value(path, found)) => {
                    let found = found.as_ref();
                    self.on_value(ctx.now, &path, found.map(|(v, n)| (v.as_ref(), *n)));
                }
                Some(Update::Listed(op_id, names)) => self.on_leases_listed(ctx, op_id, names),
                None => {}
            },
        }
    }

    /// Updates the view with the current value and version of a key.
    fn on_value(&mut self, now: Now, path: &str, found: Option<(&[u8], i64)>) {
        let value = found.map(|(value, _)| value);
        (self.load_manager).metadata_changed(&self.cluster, path, value);
        match Key::parse(path) {
            Some(Key::Broker(id)) => self.on_registration(now, id, found),
            Some(Key::Leader) => {
                self.view.leader = found.map(|(value, version)| (or_default(value), version));
                self.is_all_dirty = true;
            }
            Some(Key::Cluster(name)) => set(&mut self.view.clusters, name, value.map(or_default)),
            Some(Key::Owner(Bundle { namespace, range })) => {
                self.update(namespace, range, |namespace| {
                    set(&mut namespace.owners, range, value.map(or_default));
                });
            }
            Some(Key::Assignment(Bundle { namespace, range })) => {
                let found = found.map(|(value, version)| (or_default(value), version));
                self.update(namespace, range, |n| set(&mut n.assignments, range, found));
            }
            Some(Key::Lease(name, lease)) => {
                let mut range = lease.range;
                let namespace = self.view.namespaces.entry(name.clone()).or_default();
                if found.is_some() {
                    namespace.leases.insert(lease);
                } else if namespace.leases.remove(&lease) && !namespace.needs_owners {
                    namespace.needs_owners = true;
                    range = BundleRange::FULL;
                }
                self.update(name, range, |_| {});
            }
            Some(Key::LocalPolicies(name)) => self.update(name, BundleRange::FULL, |namespace| {
                namespace.local_policies = found.map(|(value, version)| (parse(value), version));
            }),
            Some(Key::Policies(name)) => self.update(name, BundleRange::FULL, |namespace| {
                namespace.policies = value.map(parse);
            }),
            // Bundles that no broker could take may have a place now.
            Some(Key::Placement) => self.is_all_dirty = true,
            None => {}
        }
    }

    fn update(&mut self, name: NamespaceName, range: BundleRange, f: impl FnOnce(&mut Namespace)) {
        let namespace = self.view.namespaces.entry(name.clone()).or_default();
        f(namespace);
        if namespace.is_empty() {
            self.view.namespaces.remove(&name);
        }
        let namespace = name;
        self.dirty.insert(Bundle { namespace, range });
    }

    fn run_timers(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.instant;
        while self.timers.first().is_some_and(|(due, _)| *due <= now) {
            (self.dirty).extend(self.timers.pop_first().map(|(_, bundle)| bundle));
        }
        for index in 0..self.jobs.len() {
            let (job, interval, due) = self.jobs[index];
            if due > now {
                continue;
            }
            self.jobs[index].2 = now.after(interval);
            match job {
                _ if !self.is_active() => {}
                Job::Measure => ctx.effects.push(Effect::MeasureLoad),
                Job::Split => self.find_splits(ctx),
                Job::Shed if self.is_leader() => self.shed(ctx),
                Job::Sweep if self.is_leader() => self.sweep(),
                Job::Shed | Job::Sweep => {}
            }
        }
    }

    fn find_splits(&mut self, ctx: &mut Context<'_>) {
        let count = |name: &NamespaceName| {
            let bundles = self.view.namespaces.get(name).and_then(Namespace::bundles);
            bundles.map_or(1, |bundles| bundles.ranges().len())
        };
        let due = self.load_tracker.bundles_to_split(count).into_iter();
        let due = due.filter(|bundle| self.holdings.contains_key(bundle));
        ctx.effects.extend(due.map(Effect::SplitDue));
    }

    /// Takes the next step for every holding, assignment and request in the dirty ranges.
    fn advance_dirty(&mut self, ctx: &mut Context<'_>) {
        if std::mem::take(&mut self.is_all_dirty) {
            let held = self.holdings.keys().map(|bundle| &bundle.namespace);
            let names = self.view.namespaces.keys().chain(held);
            let whole = names.chain(self.requests.namespaces()).map(|name| Bundle {
                namespace: name.clone(),
                range: BundleRange::FULL,
            });
            self.dirty.extend(whole);
        }
        while let Some(Bundle { namespace, range }) = self.dirty.pop_first() {
            let held = self.holdings_in(&namespace).map(|held| held.lease.range);
            let mut ranges: BTreeSet<BundleRange> = held.collect();
            if let Some(found) = self.view.namespaces.get(&namespace) {
                let own = found.leases.iter().filter(|l| l.instance == self.instance);
                ranges.extend(own.map(|lease| lease.range));
                ranges.extend(found.overlapping(range));
            }
            let mut span = range;
            for range in ranges.into_iter().filter(|other| other.overlaps(range)) {
                span.lower = span.lower.min(range.lower);
                span.upper = span.upper.max(range.upper);
                let namespace = namespace.clone();
                let bundle = Bundle { namespace, range };
                self.advance_holding(ctx, &bundle);
                if self.is_current {
                    self.delete_unused_leases(&bundle);
                    self.advance_assignment(ctx, &bundle);
                }
            }
            self.advance_requests(ctx, &namespace, span);
        }
    }
}

fn parse<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|error| error.to_string())
}

/// For nodes whose existence matters even if their content is unreadable.
fn or_default<T: DeserializeOwned + Default>(value: &[u8]) -> T {
    parse(value).unwrap_or_default()
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
