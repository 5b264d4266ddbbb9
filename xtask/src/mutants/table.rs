//! The table of planted faults, and the page that says who notices them.

use anyhow::{Result, bail};
use std::collections::BTreeMap;
use std::fmt::Write as _;

const TABLE: &str = include_str!("list.txt");

/// A planted fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mutant {
    /// What goes wrong.
    pub name: String,
    /// Where, from the repository's root.
    pub file: String,
    /// Text before it, where its own is not enough.
    pub after: Option<String>,
    /// What stands there.
    pub find: String,
    /// What stands there instead.
    pub put: String,
    /// Packages whose tests may notice.
    pub tests: Vec<String>,
}

/// All of them.
pub fn all() -> Result<Vec<Mutant>> {
    parse(TABLE)
}

fn parse(text: &str) -> Result<Vec<Mutant>> {
    let mut mutants: Vec<Mutant> = Vec::new();
    for line in text.lines() {
        let Some(field) = line.strip_prefix("  ") else {
            if !line.is_empty() && !line.starts_with('#') {
                let name = line.to_owned();
                mutants.push(Mutant {
                    name,
                    ..Mutant::default()
                });
            }
            continue;
        };
        let (Some(mutant), Some((key, value))) = (mutants.last_mut(), field.split_once(' ')) else {
            bail!("what is this in the table of mutants: {line}");
        };
        let value = value.trim().to_owned();
        match key {
            "in" => mutant.file = value,
            "after" => mutant.after = Some(value),
            "find" => mutant.find = value,
            "put" => mutant.put = value,
            "tests" => mutant.tests = value.split(' ').map(str::to_owned).collect(),
            _ => bail!("what is this in the table of mutants: {line}"),
        }
    }
    for mutant in &mutants {
        if mutant.file.is_empty() || mutant.find.is_empty() || mutant.put.is_empty() {
            bail!("mutant {} lacks a line", mutant.name);
        }
    }
    Ok(mutants)
}

/// Who noticed a fault: a test, a promise of the city.
pub type Detection = (Option<String>, Option<String>);

/// docs/mutants.md: a row for each fault. Those that were not run keep theirs from the page `before`.
pub fn page(all: &[Mutant], detected: &BTreeMap<&str, Detection>, before: &str) -> String {
    let mut page = String::from(
        "# Planted faults\n\n\
         Made by `cargo xtask mutants --write`. Each fault is switched on by itself; the table says which test notices it\n\
         first, and which promise the city (`cargo xtask sim`) sees broken, with the seed. `-`: not noticed in its first sixty seeds\n\
         (where a seed beyond them stands there, it was found by hand).\n\
         The faults themselves: `xtask/src/mutants/list.txt`. The last twelve were chosen by somebody who had not seen the tests.\n\n\
         | fault | in | test | city |\n| --- | --- | --- | --- |\n",
    );
    for mutant in all {
        let prefix = format!("| {} | {} | ", mutant.name, mutant.file);
        let found = detected.get(mutant.name.as_str()).map(|(test, simulator)| {
            let or_dash = |text: &Option<String>| text.clone().unwrap_or("-".to_owned());
            format!("{} | {} |", or_dash(test), or_dash(simulator))
        });
        let old = || before.lines().find_map(|line| line.strip_prefix(&prefix));
        let rest = found.as_deref().or_else(old).unwrap_or("not run yet | |");
        // Writing into a String cannot fail.
        let _ = writeln!(page, "{prefix}{rest}");
    }
    page
}
