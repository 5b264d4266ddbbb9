//! Reads the scenarios. `guests/transactions/README.md` has their format.

use anyhow::{Context, Result, ensure};
use xtask::workspace::Workspace;

/// Each file, and the client or broker that does not run it. Python has no transactions.
const FILES: [(&str, Option<&str>); 6] = [
    ("whole-messages.txt", None),
    ("warnings.txt", Some("pulsar")),
    ("sends.txt", Some("python")),
    ("acks.txt", Some("python")),
    ("go.txt", Some("python")),
    ("failures.txt", Some("python")),
];
const CONDITIONS: [&str; 5] = ["java", "go", "python", "hulse", "pulsar"];

/// The steps for one client and broker.
pub struct Scenario {
    pub name: String,
    /// Each step's `FILE:LINE` and text.
    pub steps: Vec<(String, String)>,
}

/// The scenarios and steps whose conditions are all among `facts`.
pub fn load(workspace: &Workspace, facts: [&str; 2]) -> Result<Vec<Scenario>> {
    let mut scenarios: Vec<Option<Scenario>> = Vec::new();
    for (file, excluded) in FILES {
        if excluded.is_some_and(|fact| facts.contains(&fact)) {
            continue;
        }
        let text = std::fs::read_to_string(workspace.root.join("guests/transactions").join(file))?;
        let lines = text.lines().zip(1..);
        for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
            let place = format!("{file}:{number}");
            let conditional = line.strip_prefix('[').and_then(|it| it.split_once("] "));
            let (conditions, line) = conditional.unwrap_or(("", line));
            let all_among =
                |list: &[&str]| conditions.split_whitespace().all(|it| list.contains(&it));
            ensure!(
                all_among(&CONDITIONS),
                "{place}: unknown condition in [{conditions}]"
            );
            if let Some(name) = line.strip_prefix("== ") {
                scenarios.push(all_among(&facts).then(|| Scenario {
                    name: name.to_owned(),
                    steps: Vec::new(),
                }));
            } else if let Some(scenario) = scenarios
                .last_mut()
                .context("a step precedes the first scenario")?
                && all_among(&facts)
            {
                let steps = line.split("; ").map(|step| {
                    (
                        place.clone(),
                        Vec::from_iter(step.split(' ').map(expand)).join(" "),
                    )
                });
                scenario.steps.extend(steps);
            }
        }
    }
    Ok(scenarios.into_iter().flatten().collect())
}

/// Expands `FIRST..LAST` or `FIRST..LAST..STEP` to the numbers.
fn expand(word: &str) -> String {
    let numbers: Result<Vec<usize>, _> = word.split("..").map(str::parse).collect();
    let (first, last, step) = match numbers.as_deref() {
        Ok([first, last]) => (first, last, 1),
        Ok([first, last, step]) => (first, last, *step),
        _ => return word.to_owned(),
    };
    Vec::from_iter(
        (*first..=*last)
            .step_by(step)
            .map(|number| number.to_string()),
    )
    .join(" ")
}
