//! This broker's registration and load report, leader election, and leaving the cluster.

use crate::interface::Effect;
use crate::key;
use crate::ownership::{Context, Ownership};
use crate::records::{BrokerAddress, Leader, Registration, encode};
use crate::view::Member;
use bytes::Bytes;
use hulse_load_manager::{BundleCounters, LoadReport, ResourceUsage};
use hulse_model::metadata::{Expect, KeyKind};
use hulse_model::paths::cluster::LEADER;
use hulse_model::{Bundle, Now};
use serde_json::{Map, Value};
use std::sync::Arc;

impl Ownership {
    /// Whether this broker has a session, current metadata and its registration.
    pub fn is_joined(&self) -> bool {
        self.is_current && self.own_registration().is_some()
    }

    /// Whether another start of a broker with this id is registered. This broker joins when that
    /// session ends: replacing the node would make two running brokers with one id evict each other.
    pub fn is_id_taken(&self) -> bool {
        self.view.brokers.contains_key(&self.address.id) && self.own_registration().is_none()
    }

    /// Whether this broker is the leader.
    pub fn is_leader(&self) -> bool {
        let leader = self.view.leader.as_ref();
        self.is_current && leader.is_some_and(|(leader, _)| leader.instance == Some(self.instance))
    }

    /// The leader, if it is registered.
    pub fn leader(&self) -> Option<&Arc<BrokerAddress>> {
        let (leader, _) = self.view.leader.as_ref()?;
        Some(&self.view.brokers.get(&leader.broker_id)?.address)
    }

    /// The registered brokers, ordered by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerAddress>> {
        self.view.brokers.values().map(|member| &member.address)
    }

    /// This broker's `LocalBrokerData`.
    pub fn load_report(&self) -> Value {
        let registration = Registration::new(BrokerAddress::clone(&self.address), self.instance);
        let mut fields = Map::new();
        for part in [Bytes::from(self.report.to_json()), encode(&registration)] {
            fields.extend(serde_json::from_slice::<Map<_, _>>(&part).unwrap_or_default());
        }
        Value::Object(fields)
    }

    /// Whether this broker may acquire bundles.
    pub(crate) fn is_active(&self) -> bool {
        self.is_joined() && self.draining.is_none()
    }

    fn own_registration(&self) -> Option<&Member> {
        let member = self.view.brokers.get(&self.address.id);
        member.filter(|member| member.instance == Some(self.instance))
    }

    pub(crate) fn on_registration(&mut self, now: Now, id: String, found: Option<(&[u8], i64)>) {
        let report = found.and_then(|(value, _)| LoadReport::from_json(value).ok());
        let report = report.filter(LoadReport::is_hulse);
        match &report {
            Some(report) => self.load_manager.update_broker(now.instant, &id, report),
            None => self.load_manager.remove_broker(now.instant, &id),
        }
        let member = found.map(|(value, version)| {
            let registration: Registration = serde_json::from_slice(value).unwrap_or_default();
            Member {
                instance: registration.instance,
                address: Arc::new(registration.into_address(id.clone())),
                version,
                is_active: report.is_some_and(|report| !report.draining),
            }
        });
        let role = |member: &Member| (member.instance, member.is_active);
        self.is_all_dirty |= member.as_ref().map(role) != self.view.brokers.get(&id).map(role);
        match member {
            Some(member) => self.view.brokers.insert(id, member),
            None => self.view.brokers.remove(&id),
        };
    }

    pub(crate) fn on_load(
        &mut self,
        now: Now,
        bundles: Vec<(Bundle, BundleCounters)>,
        cpu: Option<ResourceUsage>,
    ) {
        self.load_tracker.sample(now.instant, bundles);
        self.load_tracker.fill(&mut self.report);
        if let Some(cpu) = cpu {
            self.report.cpu = cpu;
        }
        let brokers = self.view.brokers.len();
        self.is_report_due |=
            (self.load_tracker).should_publish(now.instant, &self.report, brokers);
    }

    pub(crate) fn advance_membership(&mut self, ctx: &mut Context<'_>) {
        let is_drained = self.is_drained();
        let path = key::broker(&self.address.id);
        let own = self.own_registration();
        let own = own.map(|member| (Expect::Version(member.version), member.is_active));
        if self.is_current && self.mirror.is_settled(&path) {
            match own {
                Some((expect, _)) if is_drained => self.mirror.delete(path.clone(), expect, None),
                Some((expect, is_active))
                    if self.is_report_due || is_active != self.is_active() =>
                {
                    self.publish_report(ctx.now, expect);
                }
                None if self.draining.is_none() && !self.is_id_taken() => {
                    self.publish_report(ctx.now, Expect::Absent);
                }
                _ => {}
            }
        }
        self.advance_election();
        let is_gone = own.is_none() && self.mirror.is_settled(&path) && !self.is_leader();
        if is_drained && (is_gone || !self.has_session) {
            self.has_left = true;
            ctx.effects.push(Effect::Left);
        }
    }

    /// Whether all bundles are released, and those handed over have their next owner.
    fn is_drained(&self) -> bool {
        let Some(handed_over) = self.draining.as_ref().filter(|_| self.holdings.is_empty()) else {
            return false;
        };
        let is_pending = |bundle| {
            self.view.assignment(bundle).is_some()
                && self.view.owner(bundle).is_none()
                && self.view.is_served(bundle, &self.cluster) == Some(true)
        };
        let mut leases = self.view.namespaces.values().flat_map(|n| &n.leases);
        !self.has_session
            || !(handed_over.iter().any(is_pending)
                || leases.any(|lease| lease.instance == self.instance))
    }

    fn publish_report(&mut self, now: Now, expect: Expect) {
        self.is_report_due = false;
        self.report.last_update = now.wall.0;
        self.report.draining = self.draining.is_some();
        let (path, value) = (key::broker(&self.address.id), encode(&self.load_report()));
        (self.mirror).put(path, value, (expect, KeyKind::Ephemeral), None);
    }

    fn advance_election(&mut self) {
        match &self.view.leader {
            None if self.is_active() => {
                let leader = Leader {
                    broker_id: self.address.id.clone(),
                    service_url: (self.address.web_url.clone())
                        .or(self.address.web_url_tls.clone()),
                    instance: Some(self.instance),
                };
                let mode = (Expect::Absent, KeyKind::Ephemeral);
                (self.mirror).put(LEADER.to_owned(), encode(&leader), mode, None);
            }
            Some((_, version)) if self.is_leader() && self.draining.is_some() => {
                (self.mirror).delete(LEADER.to_owned(), Expect::Version(*version), None);
            }
            _ => {}
        }
    }
}
