//! Checks that each `cargo xtask` in a Markdown page names verbs, stages and benchmarks that the help
//! lists.

use super::Files;
use super::markdown::Page;
use crate::cli::names::{BENCHMARKS, STAGES, contains};
use crate::cli::{Generate, Task};
use clap::Subcommand;

pub fn problems(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| path.ends_with(".md")) {
        let Page { spans, code, .. } = Page::parse(text);
        let commands = spans
            .iter()
            .chain(&code)
            .flat_map(|it| it.split("cargo xtask ").skip(1));
        let unknown = commands.filter(|command| !is_listed(command));
        problems.extend(unknown.map(|it| format!("{path}: the help lacks `cargo xtask {it}`")));
    }
    problems
}

/// Looks at the words before the first option, placeholder or path.
fn is_listed(command: &str) -> bool {
    let is_name = |word: &&str| {
        !word.starts_with('-') && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
    };
    let words = command
        .split(';')
        .next()
        .unwrap_or(command)
        .split_whitespace();
    let words = words.filter(|word| !["--long", "--release"].contains(word));
    match &Vec::from_iter(words.take_while(is_name))[..] {
        [] | ["test", "mutants", ..] => true,
        ["sim", "run" | "cuts" | "syncs"] => true,
        ["test", stages @ ..] => stages.iter().all(|stage| contains(&STAGES, stage)),
        ["bench", name] => contains(&BENCHMARKS, name),
        ["generate", what, ..] => Generate::has_subcommand(what),
        [verb] => Task::has_subcommand(verb),
        _ => false,
    }
}
