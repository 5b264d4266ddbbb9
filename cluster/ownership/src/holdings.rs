//! Acquires and releases bundles.
//!
//! **Exclusion.** A broker creates a lease, whose name contains the hash range, and then lists the
//! namespace's leases in the store. It serves the bundle only if that list has its lease and no
//! other broker's that overlaps it. Of two overlapping leases, the later one's list shows the earlier one,
//! so they are never both in use. This depends neither on cached data nor on the brokers agreeing
//! on the bundle list, as they do not during a split. If both withdraw, they retry after different
//! delays.
//!
//! **The owner node** only announces the result. It is created once the shards serve the bundle
//! and deleted before they stop, so lookups wait during a move and never send a client to a broker
//! that would refuse it. Both writes are conditional on the lease, so a broker whose session has
//! expired cannot remove its successor's node.

use crate::interface::Effect;
use crate::key::{self, Lease};
use crate::ownership::{Context, Ownership};
use crate::records::{Owner, encode};
use bytes::Bytes;
use hulse_model::metadata::{Expect, KeyKind};
use hulse_model::{Bundle, Instant, OpId};
use std::sync::Arc;
use std::time::Duration;

/// A bundle for which this broker has, or is creating, a lease.
#[derive(Clone, Copy)]
pub(crate) struct Holding {
    pub lease: Lease,
    pub phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Creating the lease.
    Creating,
    /// Listing the namespace's leases.
    Checking,
    /// The check failed. The lease is deleted, and the bundle is not tried again before `until`.
    Withdrawn { until: Instant },
    /// The shards serve the bundle.
    Serving,
    /// Deleting the owner node. The shards still serve the bundle.
    Leaving,
    /// The shards are closing the topics.
    Closing { save: bool },
}

impl Ownership {
    /// Whether no lease or holding prevents this broker from acquiring a bundle.
    pub(crate) fn is_free(&self, bundle: &Bundle) -> bool {
        let namespace = self.view.namespaces.get(&bundle.namespace);
        let stored = namespace.into_iter().flat_map(|found| &found.leases);
        let held = self.holdings_in(&bundle.namespace).map(|held| &held.lease);
        let mut leases = stored.chain(held);
        self.view.owner(bundle).is_none() && !leases.any(|lease| self.conflicts(*lease, bundle))
    }

    /// Whether a lease rules out another one on `bundle`. The exception is a bundle that this broker
    /// serves and that has been split: the shards pass its topics to the parts without closing them.
    fn conflicts(&self, lease: Lease, bundle: &Bundle) -> bool {
        let is_own_parent = || {
            let (outer, inner) = (lease.range, bundle.range);
            let mut held = self.holdings_in(&bundle.namespace);
            (outer != inner && outer.lower <= inner.lower && inner.upper <= outer.upper)
                && held.any(|held| held.lease == lease && held.phase == Phase::Serving)
        };
        lease.range.overlaps(bundle.range) && !is_own_parent()
    }

    /// Whether a part of a split bundle is assigned to this broker, which has yet to acquire it.
    fn awaits_parts(&self, parent: &Bundle) -> bool {
        let namespace = self.view.namespaces.get(&parent.namespace);
        let mut parts = (namespace.into_iter()).flat_map(|found| found.overlapping(parent.range));
        self.is_active()
            && parts.any(|range| {
                let namespace = parent.namespace.clone();
                let part = Bundle { namespace, range };
                let assigned = self.view.assignment(&part).map(|found| &found.broker);
                assigned == Some(&self.address.id)
                    && match self.holdings.get(&part) {
                        Some(held) => matches!(held.phase, Phase::Creating | Phase::Checking),
                        None => {
                            self.is_free(&part)
                                && self.view.is_served(&part, &self.cluster) == Some(true)
                        }
                    }
            })
    }

    /// Starts to acquire a free bundle.
    pub(crate) fn acquire(&mut self, bundle: &Bundle) {
        self.last_serial += 1;
        let lease = Lease {
            range: bundle.range,
            instance: self.instance,
            serial: self.last_serial,
        };
        self.set_phase(bundle, lease, Phase::Creating);
    }

    /// Takes the next step for a bundle that this broker holds.
    pub(crate) fn advance_holding(&mut self, ctx: &mut Context<'_>, bundle: &Bundle) {
        let Some(&Holding { lease, phase }) = self.holdings.get(bundle) else {
            return;
        };
        let namespace = self.view.namespaces.get(&bundle.namespace);
        let has_lease = self.has_session && namespace.is_some_and(|n| n.leases.contains(&lease));
        let is_served = self.view.is_served(bundle, &self.cluster) != Some(false);
        let lease_path = lease.path(&bundle.namespace);
        let now = ctx.now.instant;
        match phase {
            Phase::Creating | Phase::Checking if !self.is_active() || !is_served => {
                self.remove_holding(bundle);
            }
            Phase::Creating if has_lease => {
                let op_id = self.mirror.list_once(key::leases_of(&bundle.namespace));
                self.checks.insert(op_id, (bundle.clone(), lease));
                self.set_phase(bundle, lease, Phase::Checking);
            }
            Phase::Creating => {
                let (id, mode) = (
                    self.address.id.clone(),
                    (Expect::Absent, KeyKind::Ephemeral),
                );
                self.mirror.put(lease_path, Bytes::from(id), mode, None);
            }
            Phase::Withdrawn { until } if until <= now => self.remove_holding(bundle),
            Phase::Serving | Phase::Leaving if !has_lease => self.close(ctx, bundle, lease, false),
            Phase::Serving if !is_served && self.awaits_parts(bundle) => {}
            Phase::Serving if !is_served || self.view.is_moving(bundle, &lease.to_string()) => {
                self.set_phase(bundle, lease, Phase::Leaving);
            }
            Phase::Serving => {
                self.announce(bundle, lease);
                self.advance_own_assignment(ctx, bundle, lease);
            }
            Phase::Leaving => {
                let path = key::owner(bundle);
                let owner = namespace.and_then(|found| found.owners.get(&bundle.range));
                if owner.is_some_and(|owner| owner.lease == Some(lease.to_string())) {
                    self.mirror.delete(path, Expect::Anything, Some(lease_path));
                } else if self.mirror.is_settled(&path) {
                    self.close(ctx, bundle, lease, true);
                }
            }
            Phase::Closing { save: true } if !has_lease => self.close(ctx, bundle, lease, false),
            Phase::Checking | Phase::Withdrawn { .. } | Phase::Closing { .. } => {}
        }
    }

    /// Deletes this broker's leases on exactly this range that are no longer in use.
    pub(crate) fn delete_unused_leases(&mut self, bundle: &Bundle) {
        let Some(namespace) = self.view.namespaces.get(&bundle.namespace) else {
            return;
        };
        let holding = self.holdings.get(bundle);
        let in_use = holding.filter(|holding| !matches!(holding.phase, Phase::Withdrawn { .. }));
        let own = |serial| Lease {
            range: bundle.range,
            instance: self.instance,
            serial,
        };
        for lease in namespace.leases.range(own(0)..=own(u64::MAX)) {
            if in_use.is_none_or(|holding| holding.lease != *lease) {
                let path = lease.path(&bundle.namespace);
                self.mirror.delete(path, Expect::Anything, None);
            }
        }
    }

    /// Completes the check of a new lease. `names` is `None` if the listing failed.
    pub(crate) fn on_leases_listed(
        &mut self,
        ctx: &mut Context<'_>,
        op_id: OpId,
        names: Option<Vec<String>>,
    ) {
        let Some((bundle, lease)) = self.checks.remove(&op_id) else {
            return;
        };
        let holding = self.holdings.get(&bundle);
        if !self.has_session || holding.is_none_or(|holding| holding.lease != lease) {
            return;
        }
        let listed = names.iter().flatten().filter_map(|name| Lease::parse(name));
        let overlapping: Vec<Lease> = listed.filter(|l| self.conflicts(*l, &bundle)).collect();
        if overlapping == [lease] {
            self.counters.bundles_acquired += 1;
            self.set_phase(&bundle, lease, Phase::Serving);
            let lease = lease.path(&bundle.namespace);
            return ctx.effects.push(Effect::Acquired { bundle, lease });
        }
        for other in overlapping {
            self.mirror.refresh(other.path(&bundle.namespace));
        }
        let until = ctx.now.instant.after(retry_delay(lease));
        self.timers.insert((until, bundle.clone()));
        self.set_phase(&bundle, lease, Phase::Withdrawn { until });
    }

    pub(crate) fn on_released(&mut self, bundle: &Bundle, lease: &str) {
        let holding = self.holdings.get(bundle);
        if holding.is_some_and(|holding| holding.lease.path(&bundle.namespace) == lease) {
            self.counters.bundles_released += 1;
            self.remove_holding(bundle);
        }
    }

    pub(crate) fn set_phase(&mut self, bundle: &Bundle, lease: Lease, phase: Phase) {
        (self.holdings).insert(bundle.clone(), Holding { lease, phase });
        self.dirty.insert(bundle.clone());
    }

    fn remove_holding(&mut self, bundle: &Bundle) {
        self.holdings.remove(bundle);
        self.dirty.insert(bundle.clone());
    }

    /// Creates the owner node, replacing one that has outlived its lease.
    fn announce(&mut self, bundle: &Bundle, lease: Lease) {
        let (path, guard) = (key::owner(bundle), Some(lease.path(&bundle.namespace)));
        let lease = Some(lease.to_string());
        let namespace = self.view.namespaces.get(&bundle.namespace);
        match namespace.and_then(|found| found.owners.get(&bundle.range)) {
            Some(owner) if owner.lease == lease => {}
            Some(_) => self.mirror.delete(path, Expect::Anything, guard),
            None => {
                let owner = Owner {
                    address: Arc::clone(&self.address),
                    disabled: false,
                    lease,
                };
                let mode = (Expect::Absent, KeyKind::Ephemeral);
                self.mirror.put(path, encode(&owner), mode, guard);
            }
        }
    }

    fn close(&mut self, ctx: &mut Context<'_>, bundle: &Bundle, lease: Lease, save: bool) {
        self.set_phase(bundle, lease, Phase::Closing { save });
        ctx.effects.push(Effect::Release {
            bundle: bundle.clone(),
            lease: lease.path(&bundle.namespace),
            save,
        });
    }
}

/// 10 to 137 ms, different for each lease.
fn retry_delay(lease: Lease) -> Duration {
    let seed = lease.instance.rotate_left(32) ^ lease.serial;
    Duration::from_millis(10 + (seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 57))
}
