//! Moves bundles between brokers: unloading, draining, shedding and replacing a lost owner.
//!
//! Any broker may write an assignment, which names the next owner and the lease that it replaces.
//! The holder of that lease releases the bundle, and the next owner acquires it and deletes the
//! assignment. An assignment to a broker that is gone or draining is ignored.

use crate::holdings::Phase;
use crate::key::{self, Lease};
use crate::ownership::{Context, Ownership};
use crate::records::{Assignment, encode};
use hulse_model::Bundle;
use hulse_model::metadata::{Expect, KeyKind};
use std::collections::BTreeSet;

impl Ownership {
    /// Asks `broker` to take a bundle after the lease named `from`.
    pub(crate) fn assign(&mut self, bundle: &Bundle, broker: String, from: Option<String>) {
        let value = encode(&Assignment { broker, from });
        let mode = (Expect::Anything, KeyKind::Ephemeral);
        self.mirror.put(key::assignment(bundle), value, mode, None);
    }

    /// Acquires a free bundle that is assigned to this broker. The leader assigns those that need
    /// an owner.
    pub(crate) fn advance_assignment(&mut self, ctx: &mut Context<'_>, bundle: &Bundle) {
        if !self.is_active() || self.view.is_served(bundle, &self.cluster) != Some(true) {
            return;
        }
        let namespace = self.view.namespaces.get(&bundle.namespace);
        let needs_owner = self.is_leader() && namespace.is_some_and(|found| found.needs_owners);
        match self.view.assignment(bundle) {
            Some(assignment) if assignment.broker == self.address.id && self.is_free(bundle) => {
                self.acquire(bundle);
            }
            None if needs_owner && self.is_free(bundle) => {
                if let Ok(broker) = self.load_manager.place(ctx.now.instant, bundle, None) {
                    self.assign(bundle, broker, None);
                }
            }
            _ => {}
        }
    }

    /// For a bundle that this broker serves: hands it over if draining, and otherwise deletes the
    /// assignment that brought it here.
    pub(crate) fn advance_own_assignment(
        &mut self,
        ctx: &mut Context<'_>,
        bundle: &Bundle,
        lease: Lease,
    ) {
        let name = Some(lease.to_string());
        if let Some(handed_over) = &mut self.draining {
            let own_id = Some(self.address.id.as_str());
            match self.load_manager.place(ctx.now.instant, bundle, own_id) {
                Ok(broker) if self.view.is_active(&broker) => {
                    handed_over.insert(bundle.clone());
                    self.assign(bundle, broker, name);
                }
                _ => self.set_phase(bundle, lease, Phase::Leaving),
            }
        } else if let Some(namespace) = self.view.namespaces.get(&bundle.namespace)
            && let Some((assignment, version)) = namespace.assignments.get(&bundle.range)
            && assignment.from != name
            // Until the owner node exists, the assignment is what a draining broker waits on.
            && self.view.owner(bundle).is_some()
        {
            let expect = Expect::Version(*version);
            self.mirror.delete(key::assignment(bundle), expect, None);
        }
    }

    /// Moves the bundles that the load manager selects.
    pub(crate) fn shed(&mut self, ctx: &mut Context<'_>) {
        let mut sources = BTreeSet::new();
        for planned in self.load_manager.shed(ctx.now.instant) {
            let owner = self.view.owner(&planned.bundle);
            if let Some(owner) = owner.filter(|owner| owner.address.id == planned.from) {
                let from = owner.lease.clone();
                self.assign(&planned.bundle, planned.to, from);
                self.counters.bundles_shed += 1;
                sources.insert(planned.from);
            }
        }
        self.counters.brokers_shed += sources.len() as u64;
    }

    /// Gives every bundle of a namespace that has been used an owner, so that expiry and retention
    /// run after a restart of the whole cluster, and deletes assignments that cannot apply.
    pub(crate) fn sweep(&mut self) {
        let mut useless = Vec::new();
        for (name, namespace) in &mut self.view.namespaces {
            namespace.needs_owners |= namespace.bundles().is_some();
            for (&range, (_, version)) in &namespace.assignments {
                let namespace = name.clone();
                useless.push((Bundle { namespace, range }, *version));
            }
        }
        for (bundle, version) in useless {
            let is_served = self.view.is_served(&bundle, &self.cluster) != Some(false);
            if !is_served || self.view.assignment(&bundle).is_none() {
                let expect = Expect::Version(version);
                self.mirror.delete(key::assignment(&bundle), expect, None);
            }
        }
        self.is_all_dirty = true;
    }
}
