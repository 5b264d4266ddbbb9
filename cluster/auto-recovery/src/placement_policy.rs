//! What brokers need for a new ledger. They publish it, because auto-recovery and the operator's commands
//! do not have their configuration.

use std::collections::BTreeMap;

use hulse_metadata_store::Expect;
use hulse_model::ledger::Quorum;
use serde_json::{Value, json};

use crate::bookies::Bookie;
use crate::ledger::Scan;
use crate::{Error, Store};

const POLICIES: &str = "placement";

/// The default quorum and the rack rule of one cluster's brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacementPolicy {
    /// That of a topic without a policy.
    pub quorum: Quorum,
    /// Whether copies are spread over racks.
    pub is_rack_aware: bool,
    /// The racks without which a write quorum is refused; 0 unless that is enforced.
    pub enforced_racks: usize,
}

impl PlacementPolicy {
    /// The policy of a broker with these settings.
    #[must_use]
    pub fn of_client(settings: &hulse_quorum::Settings) -> PlacementPolicy {
        let quorum = settings.default_quorum;
        let mut enforced_racks = 0;
        if settings.rack_aware && settings.enforce_min_racks {
            enforced_racks = settings
                .min_racks_per_write_quorum
                .clamp(1, quorum.write as usize);
        }
        PlacementPolicy {
            quorum,
            is_rack_aware: settings.rack_aware,
            enforced_racks,
        }
    }

    /// Stores it for a cluster. Among brokers that differ, the last one to start counts.
    pub async fn publish(&self, store: &Store, cluster: &str) -> Result<(), Error> {
        let path = store.recovery_path(&format!("{POLICIES}/{cluster}"));
        let stored = store.get(&path).await?;
        if stored.and_then(|(value, _)| PlacementPolicy::decode(&value)) == Some(*self) {
            return Ok(());
        }
        let value = json!({
            "ensembleSize": self.quorum.ensemble,
            "writeQuorum": self.quorum.write,
            "ackQuorum": self.quorum.ack,
            "rackAware": self.is_rack_aware,
            "enforcedRacks": self.enforced_racks,
        });
        store
            .write(&path, value.to_string().into(), Expect::Anything)
            .await?;
        Ok(())
    }

    fn decode(value: &[u8]) -> Option<PlacementPolicy> {
        let value: Value = serde_json::from_slice(value).ok()?;
        let number = |key: &str| u32::try_from(value[key].as_u64()?).ok();
        let quorum = Quorum {
            ensemble: number("ensembleSize")?,
            write: number("writeQuorum")?,
            ack: number("ackQuorum")?,
        };
        if ![1, quorum.ack, quorum.write, quorum.ensemble].is_sorted() {
            return None;
        }
        Some(PlacementPolicy {
            quorum,
            is_rack_aware: value["rackAware"].as_bool()?,
            enforced_racks: number("enforcedRacks")? as usize,
        })
    }

    /// The policies of all clusters that use these bookies. Apache's brokers and those of older releases
    /// publish none; the quorum of one of the newest ledgers then stands for it.
    pub async fn read_all(store: &Store) -> Result<Vec<PlacementPolicy>, Error> {
        let parent = store.recovery_path(POLICIES);
        let clusters = store.children(&parent).await?;
        let paths = clusters.iter().map(|name| format!("{parent}/{name}"));
        let mut policies = Vec::new();
        for (value, _) in store.get_all(paths.collect()).await?.into_iter().flatten() {
            policies.extend(PlacementPolicy::decode(&value));
        }
        if policies.is_empty() {
            let batch = Scan::new(store).next_batch().await?.unwrap_or_default();
            let newest = batch.iter().rev().find_map(|stored| stored.decode().ok());
            policies.extend(newest.map(|ledger| PlacementPolicy {
                quorum: ledger.quorum(),
                is_rack_aware: true,
                enforced_racks: 0,
            }));
        }
        Ok(policies)
    }

    /// How many of a ledger's bookies must work. An ack quorum goes on without the rest of its write quorum.
    #[must_use]
    pub fn working_bookies_min(&self) -> usize {
        (self.quorum.ensemble - self.quorum.write + self.quorum.ack) as usize
    }

    /// What a new ledger lacks if only these bookies are writable, of the cluster's `members`.
    #[must_use]
    pub fn shortage(&self, writable: &[&Bookie], members: usize) -> Option<String> {
        let ensemble = self.quorum.ensemble as usize;
        let absent = members.saturating_sub(writable.len());
        let needed = self
            .working_bookies_min()
            .max(ensemble.saturating_sub(absent));
        if writable.len() < needed {
            return Some(format!("{needed} writable ones, found {}", writable.len()));
        }
        if !self.has_racks_among(writable, needed) {
            return Some(format!(
                "{needed} writable ones with {} racks in every write quorum",
                self.enforced_racks
            ));
        }
        None
    }

    /// Whether a new ledger takes entries if only `answering` of the `writable` bookies can be reached. The
    /// others can still give it racks, in the positions that the ack quorum can do without.
    pub(crate) fn can_write_to(&self, answering: &[&Bookie], writable: &[&Bookie]) -> bool {
        let needed = self.working_bookies_min();
        if answering.len() < needed {
            return false;
        }
        let members_max = answering.len() + (self.quorum.write - self.quorum.ack) as usize;
        let mut members = answering.to_vec();
        for bookie in writable.iter().filter(|it| it.rack.is_some()) {
            if members.len() < members_max && members.iter().all(|it| it.rack != bookie.rack) {
                members.push(bookie);
            }
        }
        self.has_racks_among(&members, needed)
    }

    /// Whether `count` of these bookies can be arranged so that each write quorum has the enforced racks.
    fn has_racks_among(&self, bookies: &[&Bookie], count: usize) -> bool {
        if self.enforced_racks == 0 {
            return true;
        }
        let mut racks = BTreeMap::<&str, usize>::new();
        for rack in bookies.iter().filter_map(|bookie| bookie.rack.as_deref()) {
            *racks.entry(rack).or_default() += 1;
        }
        // A rack may fill a write quorum except for one place for each further rack, and every position
        // is in the same number of write quorums.
        let Quorum {
            ensemble, write, ..
        } = self.quorum;
        let places = (write as usize + 1).saturating_sub(self.enforced_racks);
        let per_rack_max = ensemble as usize * places / write as usize;
        let usable: usize = racks.values().map(|size| per_rack_max.min(*size)).sum();
        racks.len() >= self.enforced_racks && usable >= count
    }
}
