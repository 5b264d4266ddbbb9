//! The result of a run. Each run is a process of its own, which prints this and exits.

use crate::switches::{Switch, Switches};
use hulse_reference_model::Known;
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
    /// The switches that had a visible effect.
    pub exercised: Switches,
    /// Receipts, deliveries and other things that are worth counting.
    pub counts: BTreeMap<String, u64>,
    /// The kinds of sync that had something to write.
    pub syncs: BTreeSet<String>,
    pub digest: u64,
}

static OUTCOME: LazyLock<Mutex<Outcome>> = LazyLock::new(Mutex::default);

pub fn current() -> MutexGuard<'static, Outcome> {
    OUTCOME.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn exercised(switch: Switch) {
    current().exercised.insert(switch);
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

/// Ends the run after a violation that leaves nothing more to check.
pub fn stuck(check: &str, text: String, known: Option<Known>) -> ! {
    violated(check, text, known);
    count("cut short");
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
