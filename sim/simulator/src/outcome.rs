//! The result of a run. Each run is a process of its own, which prints this and exits.

use crate::switches::{Switch, Switches};
use hulse_reference_model::{Known, Log, TOPICS};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    /// The invariant's name.
    pub check: String,
    pub text: String,
}

/// The violations of a run that one exception or pin explains.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Explained {
    pub cause: String,
    pub is_pinned: bool,
    pub first: Violation,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    pub violation: Option<Violation>,
    /// By the name of the exception or pin.
    pub known: BTreeMap<String, Explained>,
    /// The switches that had a visible effect, for each topic of each site.
    pub exercised: BTreeMap<usize, Switches>,
    /// The confirmed messages whose loss would have failed the run.
    pub held: u64,
    /// The other confirmed messages, by what would have excused their loss.
    pub excused: BTreeMap<String, u64>,
    /// Receipts, deliveries and other things that are worth counting.
    pub counts: BTreeMap<String, u64>,
    /// The kinds of sync that had something to write.
    pub syncs: BTreeSet<String>,
    pub digest: u64,
}

impl Outcome {
    /// The violation that fails the run if the pins and exceptions in `fail_on` explain nothing.
    pub fn failure(&self, fail_on: &[String]) -> Option<Violation> {
        let known = fail_on.iter().find_map(|name| {
            let text = self.known.get(name)?.first.to_string();
            Some(Violation {
                check: name.clone(),
                text,
            })
        });
        self.violation.clone().or(known)
    }
}

static OUTCOME: LazyLock<Mutex<Outcome>> = LazyLock::new(Mutex::default);

pub fn current() -> MutexGuard<'static, Outcome> {
    OUTCOME.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A switch has had an effect on all topics of the first site.
pub fn exercised(switch: Switch) {
    for topic in 0..TOPICS {
        exercised_in(0, topic, switch);
    }
}

pub fn exercised_on(log: Log, switch: Switch) {
    exercised_in(log.site, log.topic, switch);
}

pub fn exercised_in(site: usize, topic: usize, switch: Switch) {
    current()
        .exercised
        .entry(site * TOPICS + topic)
        .or_default()
        .insert(switch);
}

pub fn count(what: &str) {
    let counts = &mut current().counts;
    match counts.get_mut(what) {
        Some(count) => *count += 1,
        None => _ = counts.insert(what.to_owned(), 1),
    }
}

/// Notes a violation. Unless it is a known one, the run ends.
pub fn violated(check: &str, text: String, known: Option<Known>) {
    match known {
        Some(known) => {
            trace!("known ({known}): {check}: {text}");
            let check = check.to_owned();
            let explained = Explained {
                cause: known.cause.to_owned(),
                is_pinned: known.is_pinned,
                first: Violation { check, text },
            };
            current()
                .known
                .entry(known.name.to_owned())
                .or_insert(explained);
        }
        None => fail(check, text),
    }
}

/// Ends the run with a violation.
pub fn fail(check: &str, text: String) -> ! {
    trace!("VIOLATION: {check}: {text}");
    let check = check.to_owned();
    current().violation = Some(Violation { check, text });
    finish()
}

pub fn finish() -> ! {
    let mut outcome = current();
    // A panic may have left the kernel locked.
    outcome.digest = if std::thread::panicking() {
        0
    } else {
        hulse_sim_os::digest()
    };
    // This fails if the search has ended meanwhile.
    let _ = writeln!(std::io::stdout(), "{}", serde_json::json!(*outcome));
    std::process::exit(0)
}

impl std::fmt::Display for Violation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.check, self.text)
    }
}
