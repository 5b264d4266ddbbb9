//! Checks that modules and tests are laid out in one way.

use super::Files;

pub fn problems(files: &Files) -> Vec<String> {
    let is_checked = |path: &str| !path.starts_with("guests/") && !path.contains("/fuzz/");
    let checked = files.iter().filter(|(path, _)| is_checked(path));
    checked
        .filter_map(|(path, text)| Some(format!("{path}: {}", broken_rule(files, path, text)?)))
        .collect()
}

fn broken_rule(files: &Files, path: &str, text: &str) -> Option<&'static str> {
    const ONE_BINARY: &str = "a crate's only integration test is tests/it/main.rs";
    if path.ends_with("Cargo.toml") {
        let mut tables = text.split("[[test]]").skip(1);
        return tables
            .any(|table| !table.trim_start().starts_with("name = \"it\""))
            .then_some(ONE_BINARY);
    }
    let module = path.strip_suffix(".rs")?;
    if module.ends_with("/mod") {
        Some("a module is name.rs beside name/")
    } else if module.ends_with("_tests") || text.lines().map(str::trim).any(is_inline_tests) {
        Some("unit tests are in name/tests.rs")
    } else {
        let (package, name) = module.rsplit_once("/tests/")?;
        let is_binary = !name.trim_end_matches("/main").contains('/')
            && files.contains_key(&format!("{package}/Cargo.toml"));
        (is_binary && name != "it/main").then_some(ONE_BINARY)
    }
}

fn is_inline_tests(line: &str) -> bool {
    (line.starts_with("mod ") || line.starts_with("pub") && line.contains(" mod "))
        && line.ends_with("tests {")
}
