use super::*;
use crate::stages::Stage;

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

#[test]
fn only_the_default_tier_is_quick() {
    let is_quick = |line| {
        let arguments = parse(line).unwrap();
        let Task::Test { words } = &arguments.task else {
            panic!("{line} is no test");
        };
        let stage = Selection::new(words, &arguments).unwrap().parse("rust");
        stage.is_ok_and(|stage: Stage| stage == Stage::Rust { quick: true })
    };
    assert!(is_quick("test") && is_quick("test rust --quick"));
    assert!(!is_quick("test --all") && !is_quick("test --long") && !is_quick("test rust"));
}

#[test]
fn long_searches_optimize_the_simulator() {
    for (line, is_optimized) in [
        ("test", false),
        ("test --all", false),
        ("sim --seeds 3", false),
        ("sim --seeds 3 --release", true),
        ("test --long", true),
        ("test sim --long", true),
        ("cuts", true),
        ("cuts --test-build", false),
    ] {
        let arguments = parse(line).unwrap();
        assert_eq!(arguments.optimizes_simulator(), is_optimized, "{line}");
    }
}
