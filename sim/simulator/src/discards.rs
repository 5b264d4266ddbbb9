//! Carries the brokers' log lines about discarded entries from their threads to the model.

use crate::outcome;
use crate::switches::Switch;
use crate::world::World;
use hulse_reference_model::{Cursor, Discard, Log, Model, Position};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Duration;
use tracing::field::Field;
use tracing::{Event, Metadata};

static UNREAD: Mutex<Vec<Line>> = Mutex::new(Vec::new());

struct Line {
    host: Ipv4Addr,
    at: Duration,
    fields: BTreeMap<&'static str, String>,
}

pub fn is_discard(metadata: &Metadata<'_>) -> bool {
    let has = |field| metadata.fields().field(field).is_some();
    has("subscription") && has("up_to")
}

/// Called on the broker's thread.
pub fn record(event: &Event<'_>) {
    let mut fields = BTreeMap::new();
    event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
        fields.insert(field.name(), format!("{value:?}"));
    });
    let line = Line {
        host: hulse_sim_os::Process::current().host(),
        at: hulse_sim_os::elapsed(),
        fields,
    };
    UNREAD.lock().expect("a panic ends the run").push(line);
}

/// Tells the model of the discards since the last call.
pub fn pass_on(world: &World, model: &mut Model) {
    let lines = std::mem::take(&mut *UNREAD.lock().expect("a panic ends the run"));
    for line in lines {
        let Some(discard) = parse(world, model, &line) else {
            continue;
        };
        let log = discard.log;
        match model.see_discard(discard) {
            Some("expiry") => outcome::exercised_on(log, Switch::Ttl),
            Some("eviction") => outcome::exercised_on(log, Switch::Quotas),
            _ => {}
        }
    }
}

/// `None` if the model does not know the topic or the cursor.
fn parse(world: &World, model: &Model, line: &Line) -> Option<Discard> {
    let site = world
        .machines()
        .find(|machine| machine.host() == line.host)?
        .site;
    let log = Log::parse(site, &line.fields["topic"])?;
    let name = &line.fields["subscription"];
    let cursor = match name.strip_prefix("pulsar.repl.") {
        Some(remote) => Cursor::Replicator(world.remote_site(remote)),
        None => Cursor::Subscription(model.find_subscription(log, name)?),
    };
    let entries = position_after(&line.fields["after"])?..position_after(&line.fields["up_to"])?;
    Some(Discard {
        log,
        cursor,
        entries,
        at: line.at,
    })
}

/// The position that follows a mark-delete position such as `7:-1`.
pub fn position_after(text: &str) -> Option<Position> {
    let (ledger, entry) = text.split_once(':')?;
    let (ledger, entry): (i64, i64) = (ledger.parse().ok()?, entry.parse().ok()?);
    Some((ledger.max(0).cast_unsigned(), (entry + 1).cast_unsigned()))
}
