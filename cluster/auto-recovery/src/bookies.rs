//! The bookies that the metadata store knows, and the choice of a replacement.
//!
//! Besides BookKeeper's keys there are two of Hulse, below `underreplication`:
//! `decommissioning/<bookie>` and `rebuilding/<bookie>`.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use hulse_bookkeeper_wire::recovery_keys::cookies_path;
use hulse_bookkeeper_wire::registration::{Address, Registration};
use hulse_model::paths::ledgers::{RACKS, READ_ONLY_NAME, read_only_bookies, writable_bookies};
use hulse_quorum::Affinity;
use serde_json::Value;

use crate::{Error, Store};

pub(crate) const DECOMMISSIONING: &str = "decommissioning";
pub(crate) const REBUILDING: &str = "rebuilding";

/// Whether BookKeeper allows this bookie id. Such an id is also a valid name of a key.
#[must_use]
pub fn is_valid_id(id: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".:_-".contains(c);
    let is_reserved = ["", ".", "..", READ_ONLY_NAME].contains(&id.to_lowercase().as_str());
    id.chars().all(is_allowed) && !is_reserved
}

/// The path of a bookie's cookie.
#[must_use]
pub fn cookie_path(store: &Store, id: &str) -> String {
    format!("{}/{id}", cookies_path(store.root()))
}

/// The key that tells a bookie to become read-only, and auto-recovery to move its ledgers.
#[must_use]
pub fn decommissioning_path(store: &Store, id: &str) -> String {
    store.recovery_path(&format!("{DECOMMISSIONING}/{id}"))
}

/// The key that lets a bookie start on an empty disk and copy its ledgers back.
#[must_use]
pub fn rebuilding_path(store: &Store, id: &str) -> String {
    store.recovery_path(&format!("{REBUILDING}/{id}"))
}

/// How a bookie is registered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It takes new ledgers.
    Writable,
    /// It serves reads and fences.
    ReadOnly,
    /// It is not registered.
    #[default]
    Down,
}

/// What is known about a bookie.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bookie {
    /// Its registration.
    pub state: State,
    /// Where it listens, while it is registered.
    pub address: Option<Address>,
    /// The identity of its process, if it is a registered bookie of Hulse.
    pub identity: Option<String>,
    /// Why it is read-only, if it says so.
    pub read_only_reason: Option<String>,
    /// Says that one of its certificates has expired, or soon will.
    pub certificate_warning: Option<String>,
    /// Whether its registration says that it runs a worker.
    pub runs_auto_recovery: bool,
    /// The rack from `pulsar-admin bookies set-bookie-rack`.
    pub rack: Option<String>,
    /// The groups from that command.
    pub groups: Vec<String>,
    /// Its ledgers are being moved to other bookies.
    pub is_decommissioning: bool,
    /// It copies its ledgers to a new disk, or will do so when it starts.
    pub is_rebuilding: bool,
}

/// The bookies that have a cookie or a registration, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bookies(BTreeMap<String, Bookie>);

impl Bookies {
    /// Reads them.
    pub async fn read(store: &Store) -> Result<Bookies, Error> {
        Bookies::read_among(store, None).await
    }

    /// Reads these bookies again.
    pub(crate) async fn refresh(
        &mut self,
        store: &Store,
        ids: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let found = Bookies::read_among(store, Some(ids)).await?;
        self.0.retain(|id, _| !ids.contains(id));
        self.0.extend(found.0);
        Ok(())
    }

    async fn read_among(store: &Store, only: Option<&BTreeSet<String>>) -> Result<Bookies, Error> {
        let mut all: BTreeMap<String, Bookie> = BTreeMap::new();
        for id in list(store, &cookies_path(store.root()), only).await? {
            all.entry(id).or_default();
        }
        // A bookie that changes its mode creates one key and then deletes the other. Two listings
        // could miss it between them, but not three.
        let writable = (writable_bookies(store.root()), State::Writable);
        let read_only = (read_only_bookies(store.root()), State::ReadOnly);
        for (parent, state) in [&writable, &read_only, &writable] {
            let mut ids = list(store, parent, only).await?;
            let is_new = |id: &String| {
                let known = all.get(id).map_or(State::Down, |bookie| bookie.state);
                known == State::Down || *state == State::ReadOnly
            };
            ids.retain(|id| id != READ_ONLY_NAME && is_new(id));
            let paths = ids.iter().map(|id| format!("{parent}/{id}")).collect();
            for (id, found) in ids.into_iter().zip(store.get_all(paths).await?) {
                let found = found.map(|(value, _)| Registration::decode(&value));
                let found = found.unwrap_or_default();
                let address = found.address.or_else(|| Address::from_bookie_id(&id));
                let bookie = all.entry(id).or_default();
                (bookie.state, bookie.address) = (*state, address);
                (bookie.identity, bookie.read_only_reason) =
                    (found.identity, found.read_only_reason);
                bookie.runs_auto_recovery = found.runs_auto_recovery;
                bookie.certificate_warning = found.certificate_warning;
            }
        }
        let decommissioning = store.recovery_path(DECOMMISSIONING);
        for id in list(store, &decommissioning, only).await? {
            all.entry(id).or_default().is_decommissioning = true;
        }
        for id in list(store, &store.recovery_path(REBUILDING), only).await? {
            all.entry(id).or_default().is_rebuilding = true;
        }
        let racks = store.get(&store.pulsar_path(RACKS)).await?;
        let racks = racks.and_then(|(value, _)| serde_json::from_slice(&value).ok());
        let groups: BTreeMap<String, Value> = racks.unwrap_or_default();
        for (id, bookie) in &mut all {
            let address = bookie.address.as_ref().map(Address::to_string);
            let is_in = |group: &Value| {
                address
                    .iter()
                    .chain([id])
                    .any(|name| group.get(name).is_some())
            };
            let own = groups.iter().filter(|(_, group)| is_in(group));
            bookie.groups = own.map(|(name, _)| name.clone()).collect();
            let rack_of = |name: &str| groups.values().find_map(|in_| in_[name]["rack"].as_str());
            let rack = rack_of(id).or_else(|| rack_of(&address?));
            bookie.rack = rack.map(|rack| rack.trim().trim_start_matches('/').to_owned());
        }
        Ok(Bookies(all))
    }

    /// All bookies in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Bookie)> {
        self.0.iter().map(|(id, bookie)| (id.as_str(), bookie))
    }

    /// One bookie.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Bookie> {
        self.0.get(id)
    }

    /// How a bookie is registered.
    #[must_use]
    pub fn state(&self, id: &str) -> State {
        self.get(id).map_or(State::Down, |bookie| bookie.state)
    }

    pub(crate) fn rack(&self, id: &str) -> Option<&str> {
        self.get(id)?.rack.as_deref()
    }

    /// Another registered bookie with this one's address.
    #[must_use]
    pub fn rival(&self, id: &str) -> Option<&str> {
        let address = self.get(id)?.address.as_ref()?;
        let mut others = self.iter().filter(|(other, _)| *other != id);
        others.find_map(|(other, it)| (it.address.as_ref() == Some(address)).then_some(other))
    }

    /// Whether a bookie's copies must move to other bookies.
    #[must_use]
    pub fn is_gone(&self, id: &str) -> bool {
        self.get(id)
            .is_none_or(|bookie| bookie.state == State::Down || bookie.is_decommissioning)
    }

    /// The bookies that can take over a position of an ensemble, best first: by their groups, then
    /// those in a rack that the other members are not in, and otherwise in a random order.
    pub(crate) fn replacements(
        &self,
        ensemble: &[String],
        position: usize,
        affinity: &Affinity,
    ) -> Vec<String> {
        let rank = |id: &str| affinity.rank(&self.get(id)?.groups);
        let others = (0..ensemble.len()).filter(|at| *at != position);
        let used: BTreeSet<_> = others.map(|at| self.rack(&ensemble[at])).collect();
        let is_usable = |id: &&String| {
            self.state(id) == State::Writable
                && !self.is_gone(id)
                && !ensemble.contains(id)
                && rank(id).is_some()
        };
        let mut candidates: Vec<String> = self.0.keys().filter(is_usable).cloned().collect();
        let random = RandomState::new();
        candidates.sort_by_key(|id| (rank(id), used.contains(&self.rack(id)), random.hash_one(id)));
        candidates
    }
}

/// The names below `parent`: all, or `only` those among the given ones.
async fn list(
    store: &Store,
    parent: &str,
    only: Option<&BTreeSet<String>>,
) -> Result<Vec<String>, Error> {
    let Some(ids) = only else {
        return Ok(store.children(parent).await?);
    };
    let paths = ids.iter().map(|id| format!("{parent}/{id}")).collect();
    let found = store.get_all(paths).await?;
    Ok(ids
        .iter()
        .zip(found)
        .filter_map(|(id, key)| key.map(|_| id.clone()))
        .collect())
}
