use super::{ROWS, ScenarioResults, text};

fn all_but(scenario: &str) -> ScenarioResults {
    let mut results = ScenarioResults::default();
    for (_, row) in ROWS {
        if row != scenario {
            results.add_output("one", &format!("ok {row}\n"));
            results.add_output("two", &format!("ok {row}\n"));
        }
    }
    results
}

fn page(results: &ScenarioResults) -> anyhow::Result<String> {
    text(
        &[("one", "One".to_owned()), ("two", "Two".to_owned())],
        results,
    )
}

#[test]
fn page_distinguishes_passes_failures_and_gaps() {
    let mut results = all_but("seek");
    results.add_output(
        "one",
        "gap seek: it cannot: ever\nFAILED readers: why\nsome noise\n",
    );
    results.add_output(
        "two",
        "gap seek: it cannot: ever\nok something_else\ngap not_this: why\n",
    );
    let page = page(&results).expect("a page");
    assert!(
        page.contains("| | One | Two |\n| --- | --- | --- |\n"),
        "{page}"
    );
    assert!(
        page.contains("| Seek by id and by time | gap (1) | gap (1) |"),
        "{page}"
    );
    assert!(page.contains("\n1. it cannot: ever\n"), "{page}");
    assert!(
        !page.contains("\n2. "),
        "one reason is written once: {page}"
    );
    assert!(page.contains("| Readers | **fails** | yes |"), "{page}");
    assert!(page.contains("- Two: `something_else`\n"), "{page}");
}

#[test]
fn missing_scenario_result_is_an_error() {
    let mut results = all_but("seek");
    results.add_output("one", "ok seek\n");
    let error = page(&results)
        .expect_err("client two has no result")
        .to_string();
    assert_eq!(error, "two reported neither a result nor a gap for 'seek'");
}
