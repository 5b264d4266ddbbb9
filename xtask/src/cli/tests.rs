use super::*;

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    Arguments::of(line.split(' ').map(str::to_owned))
}

fn select(line: &str) -> Result<String> {
    let arguments = parse(line)?;
    let Task::Test { words } = &arguments.task else {
        panic!("{line} is no test");
    };
    let Selection {
        stages, options, ..
    } = Selection::new(words, &arguments)?;
    Ok(format!("{}; {}", stages.join(" "), options.join(" ")))
}

#[test]
fn only_a_single_stage_takes_options() {
    assert_eq!(
        select("test nats --hulse h offload").unwrap(),
        "nats offload; "
    );
    assert_eq!(
        select("test security --only cluster --long").unwrap(),
        "security; --only cluster"
    );
    assert_eq!(select("test cluster --help").unwrap(), "cluster; --help");
    assert!(select("test nats offload --cluster").is_err());
    assert!(select("test nothing").is_err());
    assert!(parse("bench nothing").is_err());
}

#[test]
fn each_tier_has_more_stages() {
    assert_eq!(
        select("test").unwrap(),
        "rust cuts sim guests kills recovery takeover; "
    );
    for (stage, _) in STAGES {
        let has = |line| {
            select(line)
                .unwrap()
                .split([' ', ';'])
                .any(|it| it == stage)
        };
        assert_eq!(has("test --all"), !LONG_ONLY.contains(&stage), "{stage}");
        assert!(has("test --long"), "{stage}");
    }
    assert!(select("test nats --all").is_err());
}

#[test]
fn stages_use_the_test_build_and_their_aliases_do_not() {
    for line in [
        "test",
        "test nats",
        "test nats --long",
        "--test-build kills",
        "beside --test-build",
    ] {
        assert!(parse(line).unwrap().uses_test_build(), "{line}");
    }
    for line in [
        "test --long",
        "test nats --release",
        "kills",
        "bench nats",
        "sim",
        "sim --seeds 3 --with chunks,ttl",
        "sim cuts --seed 3 --trace",
        "dist --test",
    ] {
        assert!(!parse(line).unwrap().uses_test_build(), "{line}");
    }
}
