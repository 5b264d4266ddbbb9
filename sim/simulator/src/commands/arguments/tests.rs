use super::*;

fn parse_words(words: &str) -> Result<Command, String> {
    parse(words.split_whitespace().map(str::to_owned))
}

#[test]
fn documented_arguments_are_parsed() {
    assert_eq!(
        parse_words("cuts --count 20"),
        Ok(Command::Cuts { count: 20 })
    );
    let item = Command::CutsOne {
        seed: 7,
        trace: true,
        without: None,
    };
    assert_eq!(parse_words("cuts --seed 7 --trace"), Ok(item.clone()));
    // The form that xtask uses.
    assert_eq!(parse_words("cuts --count 20 --seed 7 --trace"), Ok(item));
    assert_eq!(parse_words("syncs"), Ok(Command::Syncs { seeds: 4000 }));
    let mut range = SeedRange {
        from: 1,
        seeds: 9,
        threads: THREADS,
        state: None,
    };
    assert_eq!(
        parse_words("run --seeds 9"),
        Ok(Command::Run(range.clone()))
    );
    assert_eq!(
        parse_words("cluster --seeds 9"),
        Ok(Command::Cluster(range.clone()))
    );
    assert_eq!(
        parse_words("cluster --seed 9"),
        Ok(Command::ClusterOne {
            seed: 9,
            trace: false
        })
    );
    range.from = 5;
    range.threads = 1;
    range.state = Some("so far".into());
    assert_eq!(
        parse(
            [
                "run",
                "--seeds",
                "9",
                "--from",
                "5",
                "--threads",
                "1",
                "--state",
                "so far"
            ]
            .map(str::to_owned)
        ),
        Ok(Command::Run(range))
    );
    assert_eq!(
        parse_words("run --seed 9 --trace"),
        Ok(Command::RunOne {
            seed: 9,
            trace: true
        })
    );
}

#[test]
fn invalid_arguments_are_rejected() {
    for words in [
        "",
        "dance",
        "run",
        "cluster",
        "run --seeds",
        "run --seeds many",
        "cuts --what 1",
        "run --seed 1 --seeds 2",
    ] {
        assert!(parse_words(words).is_err(), "{words}");
    }
}
