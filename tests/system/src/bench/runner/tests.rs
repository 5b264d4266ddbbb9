use super::*;

#[test]
fn sides_alternate_and_the_warm_up_is_discarded() -> Result<()> {
    compare(PULSAR_AND_HULSE, |runner| {
        let mut values = [99.0, 99.0, 9.0, 2.0, 3.0, 1.0, 4.0, 5.0].into_iter();
        runner.alternate(WARM_UP..=3, |round| {
            round.add("cost", values.next().unwrap(), "µs");
            round.add_with(sum, "failed", round.side as f64, "sends");
            Ok(())
        })?;
        let rows =
            "| cost | 4.00 µs | 2.00 µs | 0.50 |\n| failed | 0.00 sends | 3.00 sends | - |\n";
        assert!(runner.table().ends_with(rows));
        Ok(())
    })
}

#[test]
fn a_ratio_is_to_the_lowest_baseline() -> Result<()> {
    compare(&["a", "b", "c"], |runner| {
        runner.baselines = 2;
        runner.alternate(1..=1, |round| {
            round.add("cost", [8.0, 4.0, 1.0][round.side], "s");
            Ok(())
        })?;
        assert!(
            runner
                .table()
                .ends_with("| 8.00 s | 4.00 s | 1.00 s | 0.25 |\n")
        );
        Ok(())
    })
}

#[test]
fn two_builds_take_turns_in_following_the_peer() -> Result<()> {
    let mut order = Vec::new();
    compare(&["peer", "new", "old"], |runner| {
        runner.alternate(1..=2, |round| {
            order.push(round.side);
            Ok(())
        })
    })?;
    assert_eq!(order, [0, 1, 2, 0, 2, 1]);
    Ok(())
}
