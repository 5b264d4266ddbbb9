//! How many copies a newer ledger gets, and where. Its own quorum was lost with its metadata, and the
//! bookies on which it is found are too few if some are lost.

use std::collections::BTreeMap;

use hulse_model::ledger::Quorum;

use crate::bookies::{Bookie, Bookies, State};
use crate::inventory::Held;
use crate::placement_policy::PlacementPolicy;
use crate::{Error, Store};

/// The quorums that brokers are known to use.
pub(super) struct Quorums {
    /// The highest default write quorum of the clusters on these bookies.
    default: u32,
    /// The highest in the backup, by namespace. A policy may ask for more than the default.
    by_namespace: BTreeMap<String, u32>,
    lowest_ack: u32,
}

impl Quorums {
    pub(super) async fn read(store: &Store) -> Result<Quorums, Error> {
        let policies = PlacementPolicy::read_all(store).await?;
        let defaults = policies.iter().map(|policy| policy.quorum.write);
        let ack_quorums = policies.iter().map(|policy| policy.quorum.ack);
        Ok(Quorums {
            default: defaults.max().unwrap_or(1),
            by_namespace: BTreeMap::new(),
            lowest_ack: ack_quorums.min().unwrap_or(1),
        })
    }

    /// Call for each ledger of the backup that has its original metadata.
    pub(super) fn add(&mut self, label: &str, quorum: Quorum) {
        self.lowest_ack = self.lowest_ack.min(quorum.ack);
        if quorum.write > self.default
            && let Some(namespace) = namespace_of(label)
        {
            let highest = self.by_namespace.entry(namespace).or_default();
            *highest = quorum.write.max(*highest);
        }
    }

    /// With fewer lost bookies than this, every confirmed entry has a copy left.
    pub(super) fn lowest_ack_quorum(&self) -> usize {
        self.lowest_ack as usize
    }

    /// The bookies that have a ledger, and those to which auto-recovery is to copy it.
    pub(super) fn ensemble_for(&self, held: &Held, bookies: &Bookies) -> Vec<String> {
        let of_namespace = namespace_of(&held.label).and_then(|name| self.by_namespace.get(&name));
        let wanted = of_namespace.copied().unwrap_or(self.default) as usize;
        let mut ensemble = held.bookies.clone();
        while ensemble.len() < wanted {
            let shares_rack = |bookie: &Bookie| {
                let mut members = ensemble.iter().filter_map(|id| bookies.get(id));
                members.any(|member| member.rack == bookie.rack)
            };
            // One that is down or leaves keeps the place until a replacement is there.
            let rank = |(id, bookie): &(&str, &Bookie)| {
                let is_usable = bookie.state == State::Writable || bookie.state == State::ReadOnly;
                let spread = hulse_model::hash::murmur3_32(format!("{id}{}", held.id).as_bytes());
                let is_leaving = bookie.is_decommissioning;
                (!is_usable, is_leaving, shares_rack(bookie), spread)
            };
            let others = bookies
                .iter()
                .filter(|(id, _)| !ensemble.iter().any(|member| member == id));
            let Some((id, _)) = others.min_by_key(rank) else {
                break;
            };
            ensemble.push(id.to_owned());
        }
        ensemble
    }
}

/// `tenant/namespace` in the label of a topic's, a cursor's, a compacted or a schema's ledger.
fn namespace_of(label: &str) -> Option<String> {
    let (_, name) = label.split_once(' ')?;
    let mut parts = name.trim_start_matches("persistent://").split('/');
    Some(format!("{}/{}", parts.next()?, parts.next()?))
}
