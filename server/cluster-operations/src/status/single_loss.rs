//! Answers which single loss, of a host or of a rack, would stop writes or lose data now.
//!
//! A copy counts if its bookie is registered and not rebuilding, no mark doubts it, and it is not known to be
//! short of entries.

use hulse_auto_recovery::bookies::{Bookie, Bookies, State};
use hulse_auto_recovery::copy_count::ShortCopies;
use hulse_auto_recovery::ledger::{Copies, Scan};
use hulse_auto_recovery::marks::{self, Mark};
use hulse_auto_recovery::{Error, PlacementPolicy, Store};
use hulse_model::paths::cluster::BROKERS;
use hulse_remote_metadata::ServerState;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Unless all are asked for, so many of the newest ledgers are examined.
pub(super) const LEDGERS_MAX: usize = 20_000;

/// What can fail together, and what that would do to the ledgers.
#[derive(Debug)]
struct Domain {
    kind: &'static str,
    name: String,
    hosts: BTreeSet<String>,
    bookies: BTreeSet<String>,
    /// The ledgers of which it has the only good copy of an entry, or may have.
    lost_ledgers: usize,
    /// The open ledgers that would keep too few bookies for a recovery.
    unrecoverable_ledgers: usize,
}

/// What runs where.
struct Cluster<'a> {
    bookies: Vec<(&'a str, &'a Bookie)>,
    /// As `host:port`.
    brokers: Vec<String>,
    /// The servers of each metadata store.
    stores: &'a [Vec<ServerState>],
    policies: Vec<PlacementPolicy>,
}

fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

impl Domain {
    fn new(kind: &'static str, name: &str) -> Domain {
        Domain {
            kind,
            name: name.to_owned(),
            hosts: BTreeSet::new(),
            bookies: BTreeSet::new(),
            lost_ledgers: 0,
            unrecoverable_ledgers: 0,
        }
    }

    /// `is_good` says whether a bookie has its entries of the ledger, and `is_up` whether it can be fenced.
    fn count(
        &mut self,
        ledger: &Copies,
        is_good: impl Fn(&str) -> bool,
        is_up: impl Fn(&str) -> bool,
    ) {
        let (mut is_lost, mut is_unrecoverable) = (false, false);
        for set in &ledger.write_sets {
            let inside = set
                .bookies
                .iter()
                .filter(|id| self.bookies.contains(*id))
                .count();
            if inside == 0 {
                continue;
            }
            let mut outside = Vec::from_iter(&set.bookies);
            outside.retain(|id| !self.bookies.contains(*id));
            is_lost |= !outside.iter().any(|id| is_good(id));
            if set.is_open {
                // The latest entries may have been confirmed by these bookies alone.
                is_lost |= inside >= ledger.ack_quorum;
                let unfenced = inside + outside.iter().filter(|id| !is_up(id)).count();
                is_unrecoverable |= unfenced >= ledger.ack_quorum;
            }
        }
        self.lost_ledgers += usize::from(is_lost);
        self.unrecoverable_ledgers += usize::from(is_unrecoverable);
    }
}

impl Cluster<'_> {
    /// Each host that runs something, and each rack.
    fn domains(&self) -> Vec<Domain> {
        let mut hosts = BTreeSet::from_iter(self.brokers.iter().map(|id| host_of(id)));
        for server in self.stores.iter().flatten().filter(|server| server.is_up) {
            hosts.insert(host_of(&server.address));
        }
        let mut racks = BTreeSet::new();
        let mut running = Vec::new();
        for (id, bookie) in &self.bookies {
            if let Some(address) = &bookie.address {
                hosts.insert(&address.host);
                racks.extend(bookie.rack.as_deref());
                running.push((*id, address.host.as_str(), bookie.rack.as_deref()));
            }
        }
        let mut domains = Vec::new();
        for host in hosts {
            domains
                .push_mut(Domain::new("host", host))
                .hosts
                .insert(host.to_owned());
        }
        for rack in racks {
            let in_rack = running.iter().filter(|(.., other)| *other == Some(rack));
            domains.push_mut(Domain::new("rack", rack)).hosts =
                in_rack.map(|(_, host, _)| (*host).to_owned()).collect();
        }
        for domain in &mut domains {
            for (id, host, rack) in &running {
                let is_inside = match domain.kind {
                    "rack" => *rack == Some(&domain.name),
                    _ => *host == domain.name,
                };
                if is_inside {
                    domain.bookies.insert((*id).to_owned());
                }
            }
        }
        domains
    }

    /// Why writes would stop without a domain.
    fn stops_without(&self, domain: &Domain) -> Vec<String> {
        let survives = |address: &str| !domain.hosts.contains(host_of(address));
        let mut reasons = Vec::new();
        for servers in self.stores {
            let left = servers
                .iter()
                .filter(|server| server.is_up && survives(&server.address))
                .count();
            if 2 * left <= servers.len() {
                reasons.push(format!(
                    "the metadata store keeps {left} of its {} servers",
                    servers.len()
                ));
            }
        }
        if !self.brokers.iter().any(|id| survives(id)) {
            reasons.push("no broker is left".to_owned());
        }
        let mut writable = Vec::new();
        for (id, bookie) in &self.bookies {
            if bookie.state == State::Writable && !domain.bookies.contains(*id) {
                writable.push(*bookie);
            }
        }
        let mut policies = self.policies.iter();
        if let Some(needed) =
            policies.find_map(|policy| policy.shortage(&writable, self.bookies.len()))
        {
            reasons.push(format!("of the bookies, a new ledger needs {needed}"));
        }
        if domain.unrecoverable_ledgers > 0 {
            let count = domain.unrecoverable_ledgers;
            reasons.push(format!(
                "{count} open ledgers cannot move to another broker"
            ));
        }
        reasons
    }

    /// The domains whose loss would do harm.
    fn report(&self, domains: &[Domain]) -> Vec<Value> {
        let mut harmful = Vec::new();
        for domain in domains {
            let stops_writes = self.stops_without(domain);
            if !stops_writes.is_empty() || domain.lost_ledgers > 0 {
                harmful.push(json!({
                    "kind": domain.kind,
                    "name": domain.name,
                    "stopsWrites": stops_writes,
                    "losesLedgers": domain.lost_ledgers,
                }));
            }
        }
        harmful
    }
}

/// `stores` are the servers of each metadata store.
pub(super) async fn read(
    [store, pulsar]: [&Store; 2],
    stores: &[Vec<ServerState>],
    short: &ShortCopies,
    examines_all: bool,
) -> Result<Value, Error> {
    let bookies = Bookies::read(store).await?;
    let cluster = Cluster {
        bookies: bookies.iter().collect(),
        brokers: pulsar.children(&pulsar.pulsar_path(BROKERS)).await?,
        stores,
        policies: PlacementPolicy::read_all(store).await?,
    };
    let mut domains = cluster.domains();
    let marked = BTreeSet::from_iter(marks::list(store).await?);
    let is_up = |id: &str| bookies.state(id) != State::Down;
    let (mut scan, mut examined, mut is_complete) = (Scan::new(store), 0, true);
    while let Some(batch) = scan.next_batch().await? {
        if examined >= LEDGERS_MAX && !examines_all {
            is_complete = false;
            break;
        }
        examined += batch.len();
        let ids = batch.iter().map(|stored| stored.id);
        let marks = Mark::read_all(store, ids.filter(|id| marked.contains(id)).collect()).await?;
        for stored in &batch {
            let Some(copies) = stored.copies() else {
                continue;
            };
            let is_good = |id: &str| {
                let is_doubted = marks
                    .get(&stored.id)
                    .is_some_and(|mark| mark.bookies.contains(id));
                let is_whole = bookies.get(id).is_some_and(|bookie| !bookie.is_rebuilding);
                let lacking = short.get(&stored.id).map_or(&[][..], Vec::as_slice);
                is_up(id) && is_whole && !is_doubted && lacking.iter().all(|other| other != id)
            };
            for domain in &mut domains {
                domain.count(&copies, is_good, is_up);
            }
        }
    }
    Ok(json!({
        "harmful": cluster.report(&domains),
        "examinedLedgers": examined,
        "complete": is_complete,
    }))
}

/// The result of [`read`] as text.
pub(super) fn lines(losses: &Value) -> Vec<String> {
    let harmful = losses["harmful"].as_array().map_or(&[][..], Vec::as_slice);
    let mut lines = vec![format!(
        "single losses that would stop writes or lose data: {}",
        harmful.len()
    )];
    for loss in harmful {
        let mut effects = Vec::new();
        if loss["losesLedgers"] != 0 {
            effects.push(format!("loses entries of {} ledgers", loss["losesLedgers"]));
        }
        let reasons = loss["stopsWrites"].as_array().into_iter().flatten();
        let reasons = Vec::from_iter(reasons.filter_map(Value::as_str));
        if !reasons.is_empty() {
            effects.push(format!("stops writes ({})", reasons.join("; ")));
        }
        let [kind, name] = ["kind", "name"].map(|key| loss[key].as_str().unwrap_or_default());
        lines.push(format!("  {kind} {name}: {}", effects.join(", and ")));
    }
    if losses["complete"] == false {
        let examined = &losses["examinedLedgers"];
        lines.push(format!(
            "  only the newest {examined} ledgers were examined; --ledgers examines all"
        ));
    }
    lines
}

#[cfg(test)]
mod tests;
