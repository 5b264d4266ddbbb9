//! The ledgers that the bookies say they have. Only Hulse's bookies can list them.

use std::collections::{BTreeMap, BTreeSet};

use hulse_bookkeeper_wire::extensions::{HeldLedger, decode_inventory, inventory_request};

use crate::bookies::Bookies;
use crate::connections::Connections;
use crate::{Error, Settings, Store};

/// A ledger that bookies have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The ledger id.
    pub id: i64,
    /// What Pulsar used it for, if that is known.
    pub label: String,
    /// One more than its highest entry on any bookie.
    pub entries: i64,
    /// The bookies.
    pub bookies: Vec<String>,
}

/// The ledgers of which any bookie has an entry, or `None` unless every bookie can tell.
pub async fn written_ledgers(
    store: &Store,
    settings: &Settings,
) -> Result<Option<BTreeSet<i64>>, Error> {
    let bookies = Bookies::read(store).await?;
    let inventory = Inventory::read(&mut Connections::new(store, settings)?, &bookies).await;
    let is_rebuilding = bookies.iter().any(|(_, bookie)| bookie.is_rebuilding);
    if is_rebuilding || !inventory.silent.is_empty() || !inventory.unlisted.is_empty() {
        return Ok(None);
    }
    Ok(Some(
        inventory
            .ids()
            .filter(|id| inventory.summary(*id).entries > 0)
            .collect(),
    ))
}

#[derive(Default)]
pub(crate) struct Inventory {
    ledgers: BTreeMap<i64, Vec<(String, HeldLedger)>>,
    /// The bookies that answer but cannot list their ledgers.
    pub(crate) unlisted: Vec<String>,
    /// The bookies that do not answer.
    pub(crate) silent: Vec<String>,
    /// Why each of those has not answered.
    pub(crate) failures: Vec<String>,
}

impl Inventory {
    pub(crate) async fn read(connections: &mut Connections, bookies: &Bookies) -> Inventory {
        let mut inventory = Inventory::default();
        for (id, _) in bookies.iter() {
            let mut first = 0;
            loop {
                let request = [inventory_request(first)];
                let answers = connections.exchange(bookies, id, &request).await;
                match answers.map(|mut all| decode_inventory(all.remove(0))) {
                    Err(reason) => {
                        inventory.silent.push(id.to_owned());
                        inventory.failures.push(reason);
                    }
                    Ok(None) => inventory.unlisted.push(id.to_owned()),
                    Ok(Some(page)) => {
                        let next = page.last().and_then(|it| it.id.checked_add(1));
                        for held in page {
                            let copies = inventory.ledgers.entry(held.id).or_default();
                            copies.push((id.to_owned(), held));
                        }
                        if let Some(next) = next.filter(|next| *next > first) {
                            first = next;
                            continue;
                        }
                    }
                }
                break;
            }
        }
        inventory
    }

    /// The bookies that have a ledger, and what they have.
    pub(crate) fn copies(&self, ledger: i64) -> &[(String, HeldLedger)] {
        self.ledgers.get(&ledger).map_or(&[], Vec::as_slice)
    }

    /// How many entries of a ledger a bookie has.
    pub(crate) fn entries(&self, ledger: i64, bookie: &str) -> u64 {
        let held = self.copies(ledger).iter().find(|(id, _)| id == bookie);
        held.map_or(0, |(_, held)| held.entries)
    }

    /// All ledgers, in ascending order.
    pub(crate) fn ids(&self) -> impl DoubleEndedIterator<Item = i64> {
        self.ledgers.keys().copied()
    }

    /// A ledger's copies as one.
    pub(crate) fn summary(&self, id: i64) -> Held {
        let copies = self.copies(id);
        let label = copies.iter().map(|(_, held)| &held.label[..]).max();
        let last = copies.iter().map(|(_, held)| held.last_entry).max();
        Held {
            id,
            label: String::from_utf8_lossy(label.unwrap_or_default()).into_owned(),
            entries: last.unwrap_or(-1) + 1,
            bookies: copies.iter().map(|(bookie, _)| bookie.clone()).collect(),
        }
    }
}
