//! Every ledger that a cluster has had is compared with the configured quorum and racks.
//! `hulse cluster check` cannot do that, because it believes each ledger's own metadata.

use crate::deployment::stored_keys::{self, Ledger};
use crate::deployment::{Role, Site, StoreHistory, Write, enforces_racks, quorum};
use crate::exceptions;
use crate::outcome;
use crate::plan::Plan;
use crate::switches::Switch::{self, *};
use crate::world::World;
use hulse_model::paths::ledgers::RACKS;
use hulse_sim_os::Process;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Faults under which a running, registered bookie can seem to have failed.
const HIDING_FAULTS: [Switch; 12] = [
    MachineLosses,
    SlowLink,
    ConnectionResets,
    NetworkPartitions,
    UnreachableBookies,
    StaleHostNames,
    DiskStalls,
    FullDisks,
    BrokerPauses,
    MetadataPartitions,
    MetadataStalls,
    MetadataTimeouts,
];

/// How long a bookie is avoided after its failure: a request's timeout, and the quarantine.
const AVOIDANCE: Duration = Duration::from_secs(8);

/// How long servers take to learn of new racks, and the history to learn that a process has ended.
const NOTICE: Duration = Duration::from_millis(300);

/// Who has chosen an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chooser {
    Writer,
    Repair,
    Restore,
}

struct Audit<'a> {
    plan: &'a Plan,
    site: &'a Site,
    history: &'a StoreHistory,
    /// Since when all servers know the racks, if there are any.
    racks_known: Option<Duration>,
}

pub fn check_placement(world: &World) {
    for site in &world.sites {
        let Some(server) = &site.metadata else {
            continue;
        };
        server.history(|history| {
            let racks_set = match world.has(Racks) {
                true => history.writes().iter().rfind(|write| write.path == RACKS),
                false => None,
            };
            let audit = Audit {
                plan: &world.plan,
                site,
                history,
                racks_known: racks_set.map(|write| write.at + NOTICE),
            };
            audit.check_writes();
        });
    }
}

/// Fails with a ledger whose copies could be on more racks.
pub(super) fn check_spread(world: &World, site: &Site) -> Result<(), String> {
    // Only Hulse's bookies run this audit.
    if !world.has(Racks) || world.has(Switch::ApacheBookies) {
        return Ok(());
    }
    let mut bookies = site.all(Role::Bookie);
    bookies.retain(|bookie| !bookie.is_retired());
    let racks = site.count_racks(&world.plan, bookies.iter().map(|bookie| &bookie.name));
    for ledger in stored_keys::ledgers(&site.metadata_keys()) {
        for ensemble in ledger.ensembles() {
            if site.count_racks(&world.plan, ensemble) < racks.min(ensemble.len()) {
                return Err(format!("{ledger} stays on {ensemble:?}"));
            }
        }
    }
    Ok(())
}

impl Audit<'_> {
    fn check_writes(&self) {
        // The ensembles that each ledger has had, and the process that created it.
        let mut seen = BTreeMap::<i64, (Process, Vec<Vec<String>>)>::new();
        for write in self.history.writes() {
            let Some(ledger) = write.ledger() else {
                continue;
            };
            if write.is_creation {
                seen.insert(ledger.id, (write.process, Vec::new()));
            }
            let (creator, ensembles) = seen.get_mut(&ledger.id).expect("it was created");
            // The commands of `hulse cluster` run in this process.
            let chooser = match write.process == Process::current() {
                true if write.is_creation => Chooser::Restore,
                false if write.process == *creator => Chooser::Writer,
                _ => Chooser::Repair,
            };
            if write.is_creation {
                self.check_quorum(&ledger);
            }
            for ensemble in ledger.ensembles() {
                if ensembles.iter().any(|earlier| earlier == ensemble) {
                    continue;
                }
                if BTreeSet::from_iter(ensemble).len() != ledger.quorum().ensemble as usize {
                    outcome::fail("too few copies", format!("{ledger} is on {ensemble:?}"));
                }
                if self.racks_known.is_some_and(|known| known < write.at) {
                    self.check_racks(write, &ledger, ensemble, ensembles, chooser);
                }
                ensembles.push(ensemble.to_vec());
            }
        }
    }

    fn check_quorum(&self, ledger: &Ledger) {
        let (found, configured) = (ledger.quorum(), quorum(self.plan));
        if found.write >= configured.write && found.ack >= configured.ack {
            return;
        }
        let text = format!("{ledger} has {found:?}, not {configured:?}");
        outcome::violated("too few copies", text, None);
    }

    /// `earlier` are the ensembles that the ledger has had before.
    fn check_racks(
        &self,
        write: &Write,
        ledger: &Ledger,
        ensemble: &[String],
        earlier: &[Vec<String>],
        chooser: Chooser,
    ) {
        // A restore names the bookies that have the ledger, and moves nothing.
        if chooser == Chooser::Restore {
            return;
        }
        let count_racks = |members: &[String]| self.site.count_racks(self.plan, members);
        let racks = count_racks(ensemble);
        let is_as_before = |earlier: &Vec<String>| count_racks(earlier) <= racks;
        // The bookies in the racks that the ensemble lacks.
        let mut bookies = self.site.all(Role::Bookie);
        bookies.retain(|bookie| {
            (self.site).count_racks(self.plan, ensemble.iter().chain([&bookie.name])) > racks
        });
        // A replacement changes one member, so it need not mend what was judged before.
        if racks == ensemble.len() || bookies.is_empty() || earlier.iter().any(is_as_before) {
            return;
        }
        let usable = bookies
            .iter()
            .find(|bookie| self.was_usable(&bookie.name, write.at));
        let spans_racks = (self.site).spans_racks(self.plan, ensemble, ledger.quorum().write);
        let is_forbidden = enforces_racks(self.plan) && !spans_racks;
        let known = match chooser {
            _ if usable.is_some() => None,
            // A repair prefers a copy in the same rack to none. `check_spread` sees that it moves.
            Chooser::Writer if is_forbidden => None,
            _ => Some(exceptions::RACK_WAS_DOWN),
        };
        let text = format!(
            "{chooser:?} has put {ledger} on {ensemble:?} at {:?}; usable in another rack: {:?}",
            write.at,
            usable.map(|bookie| &bookie.name)
        );
        outcome::violated("copies share a rack", text, known);
    }

    /// Whether nobody had a reason to avoid a bookie.
    fn was_usable(&self, bookie: &str, time: Duration) -> bool {
        let since = time.saturating_sub(AVOIDANCE);
        let writable_since = since.max(self.racks_known.unwrap_or_default());
        self.history
            .was_writable(bookie, writable_since..time + NOTICE)
            && !self.site.disturbances.overlaps(&HIDING_FAULTS, since..time)
    }
}
