use super::reports::Reports;
use hulse_model::Moment;
use std::time::Duration;

#[test]
fn what_is_too_much_is_counted_and_told_later() {
    let mut reports = Reports::default();
    let mut lines = Vec::new();
    let mut say = |at: u64, texts: u32| {
        let now = Moment::default().after(Duration::from_millis(at));
        let texts = (0..texts).map(|text| text.to_string());
        reports.say(now, texts, |line| lines.push(line.to_owned()));
        std::mem::take(&mut lines)
    };
    assert_eq!(say(0, 2), ["0", "1"]);
    assert_eq!(say(400, 40).len(), 18);
    assert_eq!(say(999, 1), [""; 0]);
    assert_eq!(
        say(1000, 1),
        ["23 more reports like these were left out", "0"]
    );
    assert_eq!(say(5000, 1), ["0"]);
}
