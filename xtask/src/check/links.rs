//! Checks that what a text points to exists: the links and the paths in code spans of a Markdown
//! page, and the pages of the manual that any other file names.

use super::Files;
use super::markdown::Page;

pub fn problems(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files {
        let missing: Vec<String> = if path.ends_with(".md") {
            let Page {
                mut links,
                mut spans,
                ..
            } = Page::parse(text);
            links.retain(|link| !link.contains(':') && !link_exists(files, path, link));
            spans.retain(|span| is_path(files, span) && !path_exists(files, path, span));
            [links, spans].concat()
        } else {
            let missing = manual_pages(text).filter(|page| !link_exists(files, "", page));
            missing.map(str::to_owned).collect()
        };
        problems.extend(
            missing
                .iter()
                .map(|it| format!("{path}: {it} does not exist")),
        );
    }
    problems
}

fn is_path_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "/._-#*".contains(c)
}

fn manual_pages(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().filter(|line| line.contains(".md"));
    let words = lines.flat_map(|line| line.split(|c| !is_path_character(c)));
    let words = words.map(|word| word.trim_start_matches("../").trim_end_matches('.'));
    words.filter(|word| word.starts_with("docs/") && word.contains(".md"))
}

/// Whether a code span begins with a top-level folder and has no placeholder such as `NAME`.
fn is_path(files: &Files, span: &str) -> bool {
    let is_placeholder = |part: &str| {
        let stem = part.split('.').next().unwrap_or(part);
        !["", "README"].contains(&stem) && stem.chars().all(|c| c.is_ascii_uppercase())
    };
    let Some((first, _)) = span.split_once('/') else {
        return false;
    };
    let folder = format!("{first}/");
    span.chars().all(is_path_character)
        && !span.split('/').any(is_placeholder)
        && files.keys().any(|file| file.starts_with(&folder))
}

/// A path starts at the root or beside its page. One such as `tests/it` may also start in a crate.
fn path_exists(files: &Files, page: &str, path: &str) -> bool {
    let manifests = files
        .keys()
        .filter(|it| path.starts_with("tests/") && it.ends_with("/Cargo.toml"));
    let mut origins = ["", page].into_iter().chain(manifests.map(String::as_str));
    origins.any(|origin| link_exists(files, origin, path))
}

fn link_exists(files: &Files, origin: &str, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let Some(target) = resolve(origin, path) else {
        return false;
    };
    let mut found = files.iter().filter(|(file, _)| {
        let mut parts = file.split('/');
        target
            .iter()
            .all(|pattern| parts.next().is_some_and(|part| matches(pattern, part)))
    });
    found.any(|(file, text)| {
        anchor.is_empty()
            || !file.ends_with(".md")
            || Page::parse(text).anchors.iter().any(|it| it == anchor)
    })
}

/// The components of a path that is relative to the file `origin`, unless it leaves the repository.
fn resolve<'a>(origin: &'a str, path: &'a str) -> Option<Vec<&'a str>> {
    let mut parts: Vec<&str> = origin.split('/').collect();
    if !path.is_empty() {
        parts.pop();
    }
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            name => parts.push(name),
        }
    }
    Some(parts)
}

/// A pattern may have one `*`.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => name
            .strip_prefix(start)
            .is_some_and(|rest| rest.ends_with(end)),
        None => pattern == name,
    }
}
