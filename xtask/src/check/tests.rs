use super::{Files, commands, layout, links};

/// The number of problems after adding a file to a small repository. `@` stands for the manual's
/// folder, so that the check of this file does not see these paths.
fn count(problems: fn(&Files) -> Vec<String>, path: &str, text: &str) -> usize {
    let files = [
        (
            "@/use/a.md",
            "# The `why` tool: use\n## Twice\n## Twice\n```sh\n# comment\n```",
        ),
        ("core/a/Cargo.toml", ""),
        ("core/a/tests/it/main.rs", ""),
        ("tests/b/src/lib.rs", ""),
        (path, text),
    ];
    problems(
        &files
            .map(|(path, text)| (path.replace('@', "docs"), text.replace('@', "docs")))
            .into(),
    )
    .len()
}

#[test]
fn links_and_paths_must_exist() {
    for (text, expected) in [
        (
            "[a](use/a.md#the-why-tool-use) [`b`](use/a.md#twice-1) [c](../core/)",
            0,
        ),
        (
            "# Own\n[a](#own) [b](https://example.org) `[c](d)`\n```\n[e](f)\n```",
            0,
        ),
        ("[a](a.md) ![b](b.png) [c](../../core)\n\n[d]: d.md", 4),
        ("[a](use/a.md#comment) [b](use/a.md#twice-2) [c](#own)", 3),
        (
            "`core/a` `@/use/*.md` `tests/it/main.rs` `core/NAME` `public/default`",
            0,
        ),
        ("`core/b` `@/use/*.tsv` `tests/servers.rs` `@/us`", 4),
    ] {
        assert_eq!(count(links::problems, "@/b.md", text), expected, "{text}");
    }
}

#[test]
fn pages_in_source_must_exist() {
    assert_eq!(count(links::problems, "a.rs", "// See @/use/a.md."), 0);
    assert_eq!(
        count(links::problems, "a.rs", "(@/a.md) `@/use/a.md#none`"),
        2
    );
}

#[test]
fn commands_must_be_listed() {
    let count = |command| {
        let text = format!("`cargo\nxtask {command}`\n```sh\ncargo xtask {command} # a note\n```");
        count(commands::problems, "a.md", &text)
    };
    for command in [
        "--help",
        "test [STAGE]",
        "test nats sim",
        "test cluster --only faults",
        "bench pulsar",
        "generate transcripts java seek",
    ] {
        assert_eq!(count(command), 0, "{command}");
    }
    for command in [
        "beside",
        "cluster-test --seed 1",
        "test nats none",
        "test --long none",
        "bench kills",
        "generate status",
    ] {
        assert_eq!(count(command), 2, "{command}");
    }
}

#[test]
fn modules_and_tests_have_one_layout() {
    for (path, text, expected) in [
        ("core/a/src/b.rs", "#[cfg(test)]\nmod tests;", 0),
        ("core/a/src/b/tests/c.rs", "", 0),
        ("core/a/tests/it/b.rs", "", 0),
        ("core/a/fuzz/b/mod.rs", "", 0),
        ("guests/rust/b/mod.rs", "", 0),
        ("core/a/src/b/mod.rs", "", 1),
        ("core/a/src/b_tests.rs", "", 1),
        ("core/a/src/b.rs", "mod tests {\n}", 1),
        ("core/a/tests/b.rs", "", 1),
        ("core/a/tests/b/main.rs", "", 1),
        ("core/a/Cargo.toml", "[[test]]\nname = \"b\"", 1),
    ] {
        assert_eq!(
            count(layout::problems, path, text),
            expected,
            "{path}: {text}"
        );
    }
}
