//! Tries every route and command with each kind of credentials, and compares the outcomes with
//! those recorded from Apache Pulsar under the same configuration.
//!
//! The calls are generated from `docs/reference/status/routes.tsv` and checked against
//! `docs/reference/status/commands.tsv`, so a new route or command fails the comparison until it is recorded.

mod commands;
mod credentials;
mod routes;

pub use credentials::{SUPERUSER, expiring_token, settings, token};

use crate::differences::matches;
use credentials::{CALLERS, Caller};
use routes::Routes;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The outcome of a call that passed the checks, whatever its handler then answered.
const ALLOWED: &str = "allowed";

/// A broker that was started with [`settings`], and the tables of its routes and commands.
#[derive(Clone, Copy, Debug)]
pub struct Matrix<'a> {
    /// `HOST:PORT` of the binary protocol.
    pub binary: &'a str,
    /// `HOST:PORT` of the admin API.
    pub web: &'a str,
    /// A tenant name that is not in use.
    pub tenant: &'a str,
    /// The text of `routes.tsv`.
    pub routes: &'a str,
    /// The text of `commands.tsv`.
    pub commands: &'a str,
}

impl Matrix<'_> {
    /// Returns Pulsar's outcomes as a table: the call, its body, and a column for each caller.
    ///
    /// # Errors
    /// The broker is unreachable, or the tenant cannot be set up.
    pub fn record(&self) -> io::Result<String> {
        let routes = Routes::set_up(self.web, self.tenant)?;
        let mut table = format!("call\tbody\t{}\n", CALLERS.map(Caller::name).join("\t"));
        for (name, script) in commands::scripts(self.commands)? {
            let outcomes = commands::try_all(self.binary, self.tenant, &script)?;
            table += &format!("{name}\t\t{}\n", outcomes.join("\t"));
        }
        for route in routes::served(self.routes).filter(|route| routes::counterpart(route) == route)
        {
            let body = routes.find_body(&route)?;
            let outcomes = routes.try_all(&route, body)?;
            table += &format!("{route}\t{body}\t{}\n", outcomes.join("\t"));
        }
        Ok(table)
    }

    /// Returns the outcomes that differ from `recorded` and that the table of `differences` does not
    /// list, and the listed differences that do not exist.
    ///
    /// # Errors
    /// As for [`Matrix::record`], or a call has not been recorded.
    pub fn compare(&self, recorded: &str, differences: &str) -> io::Result<Vec<String>> {
        let rows = recorded
            .lines()
            .map(|line| Vec::from_iter(line.split('\t')));
        let rows: BTreeMap<&str, Vec<&str>> = rows.map(|cells| (cells[0], cells)).collect();
        let row_of = |call: &str| {
            let missing =
                format!("{call} is not recorded: run `cargo xtask test authorization --write`");
            let row = rows.get(call).filter(|row| row.len() == CALLERS.len() + 2);
            row.ok_or_else(|| io::Error::other(missing))
        };
        let routes = Routes::set_up(self.web, self.tenant)?;
        let mut results = Vec::new();
        for (name, script) in commands::scripts(self.commands)? {
            let outcomes = commands::try_all(self.binary, self.tenant, &script)?;
            results.push((name.to_owned(), row_of(name)?, outcomes));
        }
        for route in routes::served(self.routes) {
            let row = row_of(routes::counterpart(&route))?;
            let outcomes = routes.try_all(&route, row[1])?;
            results.push((route, row, outcomes));
        }
        let known = known_differences(differences);
        let (mut problems, mut used) = (Vec::new(), BTreeSet::new());
        for (call, row, outcomes) in &results {
            let mut unexplained = Vec::new();
            for ((caller, expected), found) in CALLERS.iter().zip(&row[2..]).zip(outcomes) {
                let caller = caller.name();
                if expected == found {
                    continue;
                }
                match known.iter().position(|one| one.covers(call, caller, found)) {
                    Some(index) => _ = used.insert(index),
                    None => unexplained.push(format!("{caller} {found} (Pulsar: {expected})")),
                }
            }
            if !unexplained.is_empty() {
                problems.push(format!("{call}: {}", unexplained.join(", ")));
            }
        }
        let stale = known
            .iter()
            .enumerate()
            .filter(|(index, _)| !used.contains(index));
        problems.extend(stale.map(|(_, one)| format!("this difference does not exist: {one:?}")));
        Ok(problems)
    }
}

/// A row of `docs/reference/differences/authorization.tsv`.
#[derive(Debug)]
struct KnownDifference<'a> {
    callers: Vec<&'a str>,
    /// Patterns in which `*` matches any text.
    calls: Vec<&'a str>,
    outcomes: Vec<&'a str>,
}

impl KnownDifference<'_> {
    fn covers(&self, call: &str, caller: &str, outcome: &str) -> bool {
        self.callers.contains(&caller)
            && self.outcomes.contains(&outcome)
            && self.calls.iter().any(|pattern| matches(pattern, call))
    }
}

fn known_differences(table: &str) -> Vec<KnownDifference<'_>> {
    fn list(cell: &str) -> Vec<&str> {
        cell.split(',').map(str::trim).collect()
    }
    let rows = table.lines().skip(1);
    let rows = rows.filter_map(|line| match Vec::from_iter(line.split('\t'))[..] {
        [callers, calls, outcomes, reason] if !reason.trim().is_empty() => Some(KnownDifference {
            callers: list(callers),
            calls: list(calls),
            outcomes: list(outcomes),
        }),
        _ => None,
    });
    rows.collect()
}
